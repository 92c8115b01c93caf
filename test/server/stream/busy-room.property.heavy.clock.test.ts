/** The rules of `busy-room.clock.test.ts` that need a larger room, a backend or random plans. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { EventBus, type EventBusOptions } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { type Client, connect, ENDPOINTS, nextRequest, nextTurn, post } from '../../support/http/crowd.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { until } from '../../support/until.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const BACKENDS = {
  memory: (options: EventBusOptions) => new EventBus(options),
  SQLite: (options: EventBusOptions) => TestFile.forTest().open(options),
  'a shared log': (options: EventBusOptions) =>
    createLogBus(new MemoryServer({ delay: () => Promise.resolve() }).log(), options),
}

describe.each(Object.entries(ENDPOINTS))('%s', (_, serve) => {
  const plans = fc.record({
    limits: fc.constantFrom<EventBusOptions>(
      {},
      { ringSize: 0 },
      { ringSize: 1, maxQueued: 1 },
      { ringSize: 2, maxQueued: 172 },
      { maxRingBytes: 5000, maxQueuedBytes: 44_000 },
    ),
    /** The events of each turn of the event loop: how many, and how large. */
    turns: fc.array(fc.constantFrom([1, 0], [7, 0], [210, 0], [25, 3000]), { minLength: 1, maxLength: 3 }),
    ending: fc.constantFrom('end', 'close', 'abort', 'handover'),
  })

  it.each(Object.entries(BACKENDS))(
    'on %s, delivers every event as it was published, with no warning or gap, however it ends',
    { timeout: PROPERTY_TIMEOUT },
    (_, open) =>
      fc.assert(
        fc.asyncProperty(plans, async ({ limits, turns, ending }) => {
          const onDiagnostic = vi.fn()
          const bus = await open({ ...limits, onDiagnostic })
          const stop = new AbortController()
          const clients = await connect(serve, bus, 40, { signal: stop.signal, maxDurationMs: 5000 })
          const reused = { n: 0, text: '' }
          for (const [count, padding] of turns) {
            await nextTurn()
            for (let sent = 0; sent < count; sent++) {
              await bus.publish({
                type: 'said',
                data: Object.assign(reused, { n: reused.n + 1, text: 'x'.repeat(padding) }),
              })
              await nextRequest()
            }
          }
          if (ending === 'abort') stop.abort()
          else if (ending === 'handover') vi.advanceTimersByTime(4999)
          else await bus[ending]()
          await until(() => clients.every(({ closedBy }) => closedBy))
          await nextTurn()
          expect(new Set(clients.map(({ numbers }) => `${numbers}`))).toEqual(
            new Set([`${range(1, reused.n)}`]),
          )
          expect(onDiagnostic).not.toHaveBeenCalled()
          await bus.close()
        }),
        runs(10),
      ),
  )

  it('joins the events of a busy room, and serves a quiet room in the next turn', async () => {
    const [busy, quiet] = [new EventBus(), new EventBus()]
    const crowd = await connect(serve, busy, 600)
    const few = await connect(serve, quiet, 3)
    await post(busy, 20)
    await post(quiet, 1)
    await nextTurn()
    expect(few.map(({ numbers }) => numbers)).toEqual([[1], [1], [1]])
    expect(crowd.some(({ writes }) => writes === 0)).toBe(true)
    await until(() => crowd.every(({ numbers }) => numbers.length === 20))
    expect(Math.max(...crowd.map(({ writes }) => writes))).toBe(2)
  })

  it('still warns and disconnects a client that does not read, and no other', async () => {
    const bus = new EventBus()
    const [stuck, ...others] = (await connect(serve, bus, 40)) as [Client, ...Client[]]
    stuck.stopReading()
    for (let turn = 0; turn < 10; turn++) {
      await post(bus, 50, 1000)
      await nextTurn()
    }
    await until(() => others.every(({ numbers }) => numbers.length === 500))
    expect(bus.stats().warned).toBe(1)
    await vi.advanceTimersByTimeAsync(120_000)
    expect([stuck.closedBy, bus.subscriberCount]).toEqual(['stalled', 39])
  })
})
