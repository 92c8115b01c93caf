/** Bursts in several rooms, outages and `close`, on a backend that is slow and unreliable. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { range } from '../../support/bus/frames.ts'
import { block } from '../../support/clock.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { networkPlans, runUntil, unreliableNetwork } from '../../support/network/unreliable-network.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { outcomeOf, TICK, turn } from './scripted-log.ts'
import { slowServer, type Timing, timings } from './slow-server.ts'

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
type Outcome = ReturnType<typeof outcomeOf>
type Plan = Parameters<typeof unreliableNetwork>[0]

/**
 * Runs the steps and closes the buses. Returns, for each room, the numbers of the publishes in its log, and of those that resolved or
 * failed.
 */
async function run(roomCount: number, steps: Step[], timing: Timing, plan?: Plan) {
  const network = plan ? unreliableNetwork(plan) : undefined
  const onServer = slowServer(timing)
  async function openRoom() {
    const logged: number[] = []
    const server = new MemoryServer({
      delay: () => Promise.resolve(),
      ...network,
      pageSize: 500,
      onAppended: (entries) => logged.push(...entries.flatMap(({ json }) => JSON.parse(json).data ?? [])),
    })
    const options = { timeoutMs: 1000, ringSize: 100_000, onDiagnostic() {} }
    const peer = await createLogBus({ ...server.log(), watch: undefined } as never, options)
    await peer.publish(TICK, { idempotencyKey: 'retry' })
    const bus = await createLogBus(onServer(server.log()), options)
    return { server, bus, peer, logged, outcomes: [] as Outcome[], otherCalls: [] as Outcome[] }
  }
  const rooms = await runUntil(Promise.all(range(1, roomCount).map(openRoom)))
  if (network) network.isHealthy = false
  for (const { action, room, count, ms } of steps) {
    const { bus, peer, outcomes, otherCalls } = rooms[room % roomCount] as (typeof rooms)[number]
    if (action === 'outage') for (const { server } of rooms) server.kill()
    else if (action === 'block') block(ms)
    else if (action === 'peer') void peer.publish(TICK)
    else if (action === 'keyed' || action === 'retry')
      otherCalls.push(outcomeOf(bus.publish(TICK, { idempotencyKey: action })))
    else if (action === 'end') otherCalls.push(outcomeOf(bus.end()))
    else
      for (const _ of range(1, count))
        outcomes.push(outcomeOf(bus.publish({ type: 'n', data: outcomes.length })))
    for (let passed = 0; passed < ms; passed += 50) await vi.advanceTimersByTimeAsync(50).then(turn)
    if (action === 'outage') for (const { server } of rooms) server.up()
  }
  await runUntil(Promise.all(rooms.flatMap(({ bus, peer }) => [bus.close(), peer.close()])))
  return rooms.map(({ outcomes, logged, otherCalls }) => {
    const numbersWith = (field: 'value' | 'error') =>
      outcomes.flatMap((outcome, n) => (outcome[field] ? n : []))
    return {
      count: outcomes.length,
      logged,
      resolved: numbersWith('value'),
      failed: numbersWith('error'),
      otherErrors: otherCalls.flatMap(({ error }) => error ?? []),
    }
  })
}

test('every publish settles before `close` does, and those that resolved are stored once and in order', async () => {
  const seen = { resolved: 0, failed: 0 }
  await fc.assert(
    fc.asyncProperty(
      fc.constantFrom(1, 2, 5),
      stepsOf('burst', 'burst', 'burst', 'outage', 'block'),
      timings,
      fc.option(networkPlans, { nil: undefined, freq: 2 }),
      async (roomCount, steps, timing, plan) => {
        for (const { count, logged, resolved, failed } of await run(roomCount, steps, timing, plan)) {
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
      timings,
      async (counts, timing) => {
        const steps = counts.map((count, room) => ({ action: 'burst', room, count, ms: 0 }))
        for (const { count, logged, failed } of await run(counts.length, steps, timing)) {
          expect([logged.join(), failed]).toEqual([range(0, count - 1).join(), []])
        }
      },
    ),
    runs(15),
  ))

test('a healthy backend fails no call of a short burst, in any order of replies, announcements and reads', () =>
  fc.assert(
    fc.asyncProperty(
      fc.integer({ min: 1, max: 8 }),
      fc.array(
        fc.record({
          action: fc.constantFrom('burst', 'burst', 'peer', 'keyed', 'retry'),
          room: fc.nat(),
          count: fc.constantFrom(1, 3),
          ms: fc.constantFrom(0, 50, 50, 400),
        }),
        { maxLength: 30, size: 'max' },
      ),
      fc.subarray(range(0, 7)),
      timings,
      async (roomCount, steps, endedRooms, timing) => {
        const ends = endedRooms.map((room) => ({ action: 'end', room, count: 0, ms: 0 }))
        for (const { count, logged, failed, otherErrors } of await run(
          roomCount,
          [...steps, ...ends],
          timing,
        )) {
          expect([logged, failed, otherErrors]).toEqual([range(0, count - 1), [], []])
        }
      },
    ),
    runs(200),
  ))
