/** The process behind `forkCompanion`. */
process.on('disconnect', () => process.exit())

const { file, name, options } = JSON.parse(process.argv[2])
const module = await import(file)
await module[name](options)
