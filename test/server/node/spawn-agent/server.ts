/* A server with one agent. It reports the agent's process ID, and then ends as its argument says. */

import { closeSync } from 'node:fs'
import { spawnAgent } from '../../../../src/server/node/index.ts'
import { BUSY, IGNORES_SIGTERM, launcherOf, nodeArgs } from './scripts.ts'

const [ending, signal = 'SIGTERM'] = process.argv.slice(2) as [string, NodeJS.Signals?]
const raise = () => process.kill(process.pid, signal)

// These listeners come before the agent's.
if (ending === 'handled signal') process.once(signal, () => setImmediate(() => process.exit(3)))
if (ending === 'twice handled signal') {
  let count = 0
  process.on(signal, () => (++count === 2 ? process.exit(3) : raise()))
}
if (ending === 'emitted signal') process.on(signal, () => setImmediate(() => process.exit(3)))
if (ending === 'second signal') process.once(signal, raise)
if (ending === 'signal that its last listener raises again') {
  process.on(signal, function listener() {
    if (process.listenerCount(signal) > 1) return
    process.off(signal, listener)
    raise()
  })
}

const script = ending === 'empty event loop' ? BUSY : launcherOf(IGNORES_SIGTERM)
const reader = spawnAgent(process.execPath, nodeArgs(script)).readable.getReader()
void reader.read().then(({ value }) => process.send?.(value.params))

process.once('message', () => {
  if (ending === 'process.exit()') process.exit(2)
  if (ending === 'uncaught exception') {
    // Keeps the stack trace out of the test's output.
    process.on('exit', () => closeSync(2))
    throw new Error('planned')
  }
  if (ending === 'empty event loop') void reader.cancel()
  else if (ending === 'emitted signal') process.emit(signal)
  else raise()
})
