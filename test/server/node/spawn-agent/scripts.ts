/* The source text of test agents. */

const PRELUDE = `
  const fs = require('fs')
  const line = (params) => JSON.stringify({ jsonrpc: '2.0', method: 'test', params })
  const send = (params) => process.stdout.write(line(params) + '\\n')
  const onLine = (listener) => require('readline').createInterface({ input: process.stdin }).on('line', listener)
  const stayBusy = () => setTimeout(() => {}, 60000)
`

export const nodeArgs = (script: string) => ['-e', `${PRELUDE};${script}`]

/** Sends its process ID, and ignores the end of its input. */
export const BUSY = 'stayBusy(); send(process.pid)'
export const IGNORES_SIGTERM = `process.on('SIGTERM', () => {}); ${BUSY}`

/** Runs the script as a child that inherits the pipes, as `npx` does. The launcher exits with 7 at SIGUSR2. */
export const launcherOf = (script: string, options = {}) => `
  process.on('SIGUSR2', () => process.exit(7))
  require('child_process').spawn(process.execPath, ${JSON.stringify(nodeArgs(script))}, {
    stdio: 'inherit',
    env: { ...process.env, LAUNCHER: process.pid },
    ...${JSON.stringify(options)},
  })
`
export const ENDS_LAUNCHER = `process.kill(Number(process.env.LAUNCHER), 'SIGUSR2')`
