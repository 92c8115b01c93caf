/** Processes with a stored state open, publish bursts, trim, close and crash, while events are evicted and expire. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLogBus, type LogBus, type SharedLog } from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { networkPlans, runUntil, unreliableNetwork } from '../../support/network/unreliable-network.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { never, turn } from './scripted-log.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())
vi.setConfig({ testTimeout: 4 * PROPERTY_TIMEOUT })

const mix = (hash: number, data: unknown) => (hash * 31 + (data as number)) % 1_000_000_007

const stepsOf = (processes: number, ...actions: string[]) =>
  fc.array(
    fc.record({
      process: fc.nat(processes - 1),
      action: fc.constantFrom(...actions),
      count: fc.constantFrom(1, 30, 600, 2500),
      ms: fc.constantFrom(0, 0, 5, 50, 1500),
    }),
    { maxLength: 10, size: 'max' },
  )

interface Setup {
  steps: { process: number; action: string; count: number; ms: number }[]
  maxAgeMs?: number
  plan?: Parameters<typeof unreliableNetwork>[0] | undefined
}

/** Checks every state that is saved. Returns `'exact'`, or the code of the next process's error. */
async function run({ steps, maxAgeMs, plan }: Setup): Promise<string> {
  const network = unreliableNetwork(plan ?? { fates: [], hints: [], delays: [], lateDelays: [1] })
  /** The state after each ID. */
  const hashes = [0]
  const wrong: unknown[] = []
  const server = new MemoryServer({
    ...network,
    pageSize: 500,
    onAppended(entries) {
      for (const { json } of entries) hashes.push(mix(hashes.at(-1) as number, JSON.parse(json).data))
    },
    onSaved: (state) => void (state.json === `${hashes[state.lastEventId]}` || wrong.push(state)),
  })

  async function start() {
    const log = server.log()
    let isDead = false
    const mortal = Object.entries(log).map(([name, method]) => [
      name,
      (...args: unknown[]) => (isDead && name !== 'close' && name !== 'classify' ? never() : method(...args)),
    ])
    const options = { ringSize: 50, maxAgeMs, timeoutMs: 2000, onDiagnostic() {} }
    network.isHealthy = true
    const bus: LogBus = await runUntil(createLogBus(Object.fromEntries(mortal) as SharedLog, options))
    const projection = createProjection(bus, {
      initial: 0,
      reduce: (hash, { data }) => mix(hash, data),
      storeAs: 'hash',
    })
    const crash = () => {
      isDead = true
    }
    return { bus, projection, crash }
  }

  const running = new Map<number, Awaited<ReturnType<typeof start>>>()
  const closing: Promise<void>[] = []
  let published = 0
  for (const { process, action, count, ms } of steps) {
    const started = running.get(process) ?? (await start())
    running.set(process, started)
    const { bus, crash } = started
    network.isHealthy = false
    if (action === 'trim') bus.trim().catch(() => {})
    else for (let n = 0; n < count; n++) bus.publish({ type: 'n', data: ++published })
    for (let passed = 0; passed < ms; passed += Math.min(ms, 50))
      await vi.advanceTimersByTimeAsync(Math.min(ms, 50)).then(turn)
    if (action === 'close') await runUntil(bus.close())
    else if (action === 'crash') {
      crash()
      closing.push(bus.close())
    } else continue
    running.delete(process)
  }
  await runUntil(Promise.all([...closing, ...Array.from(running.values(), ({ bus }) => bus.close())]))
  // Late requests arrive.
  await vi.advanceTimersByTimeAsync(3000)

  const { bus, projection } = await start()
  const code = await runUntil(projection.ready).catch((error) => error.code)
  if (!code) expect([projection.lastEventId, projection.value]).toEqual([hashes.length - 1, hashes.at(-1)])
  await runUntil(bus.close())
  expect(wrong).toEqual([])
  return code ?? 'exact'
}

test('the next process has the exact state or an error, and never a wrong state', async () => {
  const outcomes = new Set<string>()
  const setups = fc.record({
    steps: stepsOf(2, 'burst', 'burst', 'close', 'trim', 'crash'),
    maxAgeMs: fc.constantFrom(0, 0, 2000),
    plan: fc.option(networkPlans, { nil: undefined, freq: 2 }),
  })
  await fc.assert(
    fc.asyncProperty(setups, async (setup) => void outcomes.add(await run(setup))),
    runs(30),
  )
  expect([...outcomes].sort()).toEqual(['exact', 'snapshot_too_old'])
})

test('without a crash, expiry or a network fault, one process after the other keeps the state', () =>
  fc.assert(
    fc.asyncProperty(stepsOf(1, 'burst', 'close', 'close', 'trim'), async (steps) => {
      expect(await run({ steps })).toBe('exact')
    }),
    runs(15),
  ))
