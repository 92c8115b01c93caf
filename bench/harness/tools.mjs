/** Utilities that benchmarks use inside a contender's process. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Shared by all events, so that building payloads is not measured. */
export const PAYLOAD = { text: 'a payload of some length, as an agent would stream it', done: false }

/** Turns on byte accounting with limits that are never reached, so the same events are retained and queued. */
export const BYTE_LIMITS = { maxRingBytes: 2 ** 40, maxQueuedBytes: 2 ** 30 }

/**
 * Runs `main`, an export of `file`, in another process, so that its CPU time and memory are not measured. The two exit together.
 * @param {{ file: string, main: Function, options?: object, execPath?: string }} companion
 */
export function forkCompanion({ file, main, options, execPath }) {
  const task = JSON.stringify({ file, name: main.name, options })
  const child = fork(new URL('./companion.mjs', import.meta.url), [task], { execArgv: [], execPath })
  return child.on('exit', (code, signal) => fail(`${main.name} exited with ${signal ?? code}`))
}

/** `process.memoryUsage()` after garbage collection. Requires `--expose-gc`. */
export function retainedMemory() {
  // The second pass collects what weak references released during the first.
  globalThis.gc()
  globalThis.gc()
  return process.memoryUsage()
}

export const peakResidentMb = () => (process.resourceUsage().maxRSS * 1024) / 1e6

/** A database path that is removed when the process exits. */
export function temporaryDatabase() {
  const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-bench-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  return join(folder, 'events.db')
}

/** A port that is free on loopback. */
export async function freePort() {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address()
  await once(probe.close(), 'close')
  return port
}

/** The median duration of `count` consecutive calls. */
export async function medianUs(count, take) {
  const times = []
  for (let i = 0; i < count; i++) {
    const start = performance.now()
    await take()
    times.push(performance.now() - start)
  }
  times.sort((a, b) => a - b)
  return times[count >> 1] * 1000
}

/** @type {(reason: unknown) => never} */
export function fail(reason) {
  console.error(reason)
  process.exit(1)
}
