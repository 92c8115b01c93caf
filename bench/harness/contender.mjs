/** A contender's process: prepares, warms up, then takes one sample per message. Any uncaught error fails the benchmark. */
import { contendersOf, loadVariants } from './benchmark.mjs'

// `process.exit` also makes `--cpu-prof` write its file.
process.on('disconnect', () => process.exit())

const { file, variant, index, warmups, isQuick } = JSON.parse(process.argv[2])
const benchmark = (await loadVariants(file))[variant]
const { sample } = await benchmark.prepare({
  ...benchmark.options,
  ...contendersOf(benchmark)[index],
  isQuick,
})
for (let i = 0; i < warmups; i++) await sample()
process.on('message', async () => process.send(await sample()))
process.send('ready')
