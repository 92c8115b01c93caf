/** Utilities that benchmarks use inside a contender's process. */
import { fork } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Shared by all events, so that building payloads is not measured. */
export const PAYLOAD = { text: 'a payload of some length, as an agent would stream it', done: false }

/** Turns on byte accounting with limits that are never reached, so the same events are retained and queued. */
export const BYTE_LIMITS = { maxRingBytes: 2 ** 40, maxQueuedBytes: 2 ** 30 }

/**
 * Runs `main`, an export of `file`, in another process, so that its CPU time and memory are not measured. The two exit together.
 * @param {{ file: string, main: Function, options: object }} companion
 */
export function forkCompanion({ file, main, options }) {
  const task = JSON.stringify({ file, name: main.name, options })
  const child = fork(new URL('./companion.mjs', import.meta.url), [task], { execArgv: [] })
  return child.on('exit', (code, signal) => fail(`${main.name} exited with ${signal ?? code}`))
}

/** `process.memoryUsage()` after garbage collection. Requires `--expose-gc`. */
export function retainedMemory() {
  // The second pass collects what weak references released during the first.
  globalThis.gc()
  globalThis.gc()
  return process.memoryUsage()
}

/** A database path that is removed when the process exits. */
export function temporaryDatabase() {
  const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-bench-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  return join(folder, 'events.db')
}

/** @type {(reason: unknown) => never} */
export function fail(reason) {
  console.error(reason)
  process.exit(1)
}
