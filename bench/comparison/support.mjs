/** Waits and processes for the scenarios. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fail } from '../harness/tools.mjs'

/** How long a library may take to notice a failure. */
export const PATIENCE_S = 60

/** @returns {Promise<number | undefined>} The seconds until the condition held, or undefined if it never did. */
export async function secondsUntil(condition) {
  const start = performance.now()
  for (let seconds = 0; seconds < PATIENCE_S; seconds = (performance.now() - start) / 1000) {
    if (condition()) return seconds
    await sleep(25)
  }
}

/** Waits for a step that must succeed for the scenario's result to mean anything. */
export async function until(condition) {
  if ((await secondsUntil(condition)) === undefined) throw new Error(`Timed out: ${condition}`)
}

/** @returns {Promise<number>} The port. */
export async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return server.address().port
}

/** Runs `main`, an export of `file` that sends its port, in a process that ends with this one. */
export async function forkServer(file, main, options) {
  const task = JSON.stringify({ file, name: main.name, options })
  const child = fork(new URL('../harness/companion.mjs', import.meta.url), [task], {
    execArgv: ['--expose-gc'],
  })
  // It must end before Redis does, or it prints a connection error.
  const kill = () => child.kill('SIGKILL')
  process.prependListener('exit', kill)
  child.on('exit', (code, signal) => {
    process.off('exit', kill)
    if (!child.killed) fail(`${main.name} exited with ${signal ?? code}`)
  })
  const [port] = await once(child, 'message')
  return { child, port }
}
