/** Bursts in several rooms, outages and `close`, on a backend that is slow and unreliable. */

import fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { range } from '../../support/bus/frames.ts'
import { block } from '../../support/clock.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { networkPlans, runUntil, unreliableNetwork } from '../../support/network/unreliable-network.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { outcomeOf, turn } from './scripted-log.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())
vi.setConfig({ testTimeout: 4 * PROPERTY_TIMEOUT })

const stepsOf = <Action extends string>(...actions: Action[]) =>
  fc.array(
    fc.record({
      action: fc.constantFrom(...actions),
      room: fc.nat(),
      count: fc.constantFrom(1, 30, 600, 2500),
      ms: fc.constantFrom(0, 50, 400, 1200),
    }),
    { maxLength: 8, size: 'max' },
  )

type Step = { action: string; room: number; count: number; ms: number }
type Plan = Parameters<typeof unreliableNetwork>[0]

/**
 * Runs the steps and closes the buses. Their server stores one batch at a time. Returns, for each room, the numbers of the publishes in
 * its log, and of those that resolved or failed.
 */
async function run(roomCount: number, steps: Step[], batchMs: number, plan?: Plan) {
  const network = plan ? unreliableNetwork(plan) : undefined
  const failureDomain = {}
  let lastTurn: Promise<unknown> = Promise.resolve()
  async function openRoom() {
    const logged: number[] = []
    const server = new MemoryServer({
      delay: () => Promise.resolve(),
      ...network,
      pageSize: 500,
      onAppended: (entries) => logged.push(...entries.map(({ json }) => JSON.parse(json).data)),
    })
    const log = server.log()
    const append: typeof log.append = (batch) => {
      lastTurn = lastTurn.then(() => new Promise((resolve) => setTimeout(resolve, batchMs)))
      return lastTurn.then(() => log.append(batch))
    }
    const driver = { ...log, append, failureDomain }
    const bus = await createLogBus(driver, { timeoutMs: 1000, ringSize: 100_000, onDiagnostic() {} })
    return { server, bus, logged, outcomes: [] as ReturnType<typeof outcomeOf>[] }
  }
  const rooms = await runUntil(Promise.all(range(1, roomCount).map(openRoom)))
  if (network) network.isHealthy = false
  for (const { action, room, count, ms } of steps) {
    const { bus, outcomes } = rooms[room % roomCount] as (typeof rooms)[number]
    if (action === 'outage') for (const { server } of rooms) server.kill()
    else if (action === 'block') block(ms)
    else
      for (const _ of range(1, count))
        outcomes.push(outcomeOf(bus.publish({ type: 'n', data: outcomes.length })))
    for (let passed = 0; passed < ms; passed += 50) await vi.advanceTimersByTimeAsync(50).then(turn)
    if (action === 'outage') for (const { server } of rooms) server.up()
  }
  await runUntil(Promise.all(rooms.map(({ bus }) => bus.close())))
  return rooms.map(({ outcomes, logged }) => {
    const numbersWith = (field: 'value' | 'error') =>
      outcomes.flatMap((outcome, n) => (outcome[field] ? n : []))
    return { count: outcomes.length, logged, resolved: numbersWith('value'), failed: numbersWith('error') }
  })
}

test('every publish settles before `close` does, and those that resolved are stored once and in order', async () => {
  const seen = { resolved: 0, failed: 0 }
  await fc.assert(
    fc.asyncProperty(
      fc.constantFrom(1, 2, 5),
      stepsOf('burst', 'burst', 'burst', 'outage', 'block'),
      fc.constantFrom(1, 200, 600),
      fc.option(networkPlans, { nil: undefined, freq: 2 }),
      async (roomCount, steps, batchMs, plan) => {
        for (const { count, logged, resolved, failed } of await run(roomCount, steps, batchMs, plan)) {
          expect(resolved.length + failed.length).toBe(count)
          expect(new Set(logged).size).toBe(logged.length)
          const isResolved = new Set(resolved)
          expect(logged.filter((n) => isResolved.has(n)).join()).toBe(resolved.join())
          seen.resolved += resolved.length
          seen.failed += failed.length
        }
      },
    ),
    runs(40),
  )
  expect(Math.min(seen.resolved, seen.failed)).toBeGreaterThan(0)
})

test('a healthy backend stores any single burst whole, however slowly and over however many rooms', () =>
  fc.assert(
    fc.asyncProperty(
      fc.array(fc.integer({ min: 1, max: 2500 }), { minLength: 1, maxLength: 8 }),
      fc.integer({ min: 1, max: 600 }),
      async (counts, batchMs) => {
        const steps = counts.map((count, room) => ({ action: 'burst', room, count, ms: 0 }))
        for (const { count, logged, failed } of await run(counts.length, steps, batchMs)) {
          expect([logged.join(), failed]).toEqual([range(0, count - 1).join(), []])
        }
      },
    ),
    runs(15),
  ))
