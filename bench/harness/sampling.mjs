/**
 * Samples contenders in turn (A B C A B C), so that changes in machine load affect all alike. Each has its own process: in a
 * shared one, it would inherit the heap and polymorphic call sites of the previous contender.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { contendersOf } from './benchmark.mjs'

/** Lets the previous contender's garbage collector finish. Its threads can double the time of the next sample. */
const REST_MS = 100
/** A contender that loses an event never finishes its sample. */
const TIMEOUT_MS = 120_000

/** @returns {Promise<Map<import('./benchmark.mjs').Contender, unknown[]>>} */
export async function collectSamples({ file, variant, benchmark, sampling, profileDir, env }) {
  const { rounds, warmups, samples, isQuick } = sampling
  const { timeoutMs = TIMEOUT_MS } = benchmark
  const contenders = contendersOf(benchmark)
  const results = new Map(contenders.map((contender) => [contender, []]))
  const execArgv = [...(benchmark.execArgv ?? [])]
  if (profileDir) execArgv.push('--cpu-prof', `--cpu-prof-dir=${profileDir}`)

  for (let round = 0; round < rounds; round++) {
    const running = new Map()
    try {
      for (const [index, contender] of contenders.entries()) {
        const task = { file, variant, index, warmups, isQuick }
        const child = startContender({ name: contender.name, task, execArgv, env, timeoutMs })
        running.set(contender, child)
        // One at a time, so that warm-ups do not compete for the CPU.
        await child.ready
      }
      for (let i = 0; i < samples; i++) {
        for (const [contender, child] of running) {
          await setTimeout(REST_MS)
          results.get(contender).push(await child.sample())
        }
      }
    } finally {
      await Promise.all([...running.values()].map((child) => child.stop()))
    }
  }
  return results
}

function startContender({ name, task, execArgv, env, timeoutMs }) {
  const child = fork(new URL('./contender.mjs', import.meta.url), [JSON.stringify(task)], { execArgv, env })
  const exited = new Promise((resolve) => {
    child.on('exit', (code, signal) => resolve(signal ?? code)).on('error', ({ code }) => resolve(code))
  })

  async function reply() {
    const signal = AbortSignal.timeout(timeoutMs)
    try {
      const [message] = await Promise.race([
        once(child, 'message', { signal }),
        exited.then((status) => Promise.reject(new Error(`${name} exited with ${status}`))),
      ])
      return message
    } catch (error) {
      child.kill()
      throw signal.aborted ? new Error(`${name} timed out after ${timeoutMs / 1000} s`) : error
    }
  }

  return {
    ready: reply(),
    sample() {
      child.send('sample')
      return reply()
    },
    async stop() {
      if (child.connected) child.disconnect()
      await exited
    },
  }
}
