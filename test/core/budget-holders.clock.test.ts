/** Which buses and subscriptions the memory budget knows of, and which it has let go. */

import { runInNewContext } from 'node:vm'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { BusRegistry, EventBus, type EventBusOptions } from '../../src/index.ts'
import { publish } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { closeKeepingQueue, flood, LARGE_TEXT, useTinyBudget } from '../support/bus/tiny-budget.ts'
import { publishWatched } from '../support/bus/watched.ts'
import { collect, Watched } from '../support/garbage.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { openNode } from '../support/log/shared-bus.ts'

useTinyBudget()

beforeAll(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterAll(() => void vi.useRealTimers())

function open(options?: EventBusOptions): EventBus {
  const bus = new EventBus({ onDiagnostic() {}, ...options })
  onTestFinished(() => bus.close({ drain: false }))
  return bus
}

describe('the budget reaches', () => {
  it.each(['as it was opened', 'after a reset'])('the ring of a shared log %s', async (when) => {
    const server = new MemoryServer()
    const { bus } = await openNode((options) => createLogBus(server.log(), options))
    if (when === 'after a reset') {
      server.stored = undefined
      await bus.catchUp()
    }
    const seen: WeakRef<object>[] = []
    bus.subscribe({ filter: (event) => seen.push(new WeakRef(event)) === 0 })
    await Promise.all(range(1, 100).map(() => bus.publish({ type: 'large', data: LARGE_TEXT })))
    await collect()
    expect(seen).toHaveLength(100)
    expect(seen.filter((event) => event.deref()).length).toBeLessThan(50)
  })

  it('the history of an idle room that was opened again', async () => {
    const rooms = new BusRegistry()
    onTestFinished(() => rooms.close())
    const released = new WeakRef(flood(rooms.get('room'), 20))
    vi.advanceTimersByTime(300_000)
    await collect()
    const room = rooms.get('room')
    await collect()
    expect([released.deref(), room.stats().ringEvents]).toEqual([undefined, 20])
    flood(open())
    expect(room.stats().ringEvents).toBeLessThan(10)
  })

  it('a queue whose events leave the ring long after the last publish', () => {
    const bus = open({ maxRingBytes: Infinity })
    const stalled = bus.subscribe()
    flood(bus, 25)
    flood(open())
    expect(stalled.queued).toBe(25)
    bus.trim()
    flood(open())
    expect(stalled.queued).toBe(0)
  })

  it('the replay of a closed subscription, beside a later one', async () => {
    const bus = open({ ringSize: 25, maxRingBytes: Infinity })
    const watched = new Watched()
    publishWatched(bus, watched, 25, 10_000)
    const closed = bus.subscribe({ lastEventId: 0 })
    closeKeepingQueue(closed)
    publish(bus, 25)
    bus.subscribe({ lastEventId: 25 })
    flood(open())
    expect([await watched.alive(), closed.tryNext()?.type]).toEqual([[], 'state_resync_required'])
  })
})

it('rooms with one small event are not weighed, however many have readers', () => {
  const rooms = range(1, 400).map(() => open())
  for (const room of rooms) {
    room.publish({ type: 'a', data: 'x'.repeat(1000) })
    closeKeepingQueue(room.subscribe({ lastEventId: 0 }))
  }
  flood(open())
  expect(rooms.filter((room) => room.stats().ringEvents === 0)).toHaveLength(0)
})

it('subscriptions that were read to their end are collectable within the same task', async () => {
  const bus = flood(open(), 1)
  bus.end()
  await collect()
  const before = process.memoryUsage().heapUsed
  for (const n of range(1, 1000)) {
    const wanted = new Array(2500).fill(n)
    const subscription = bus.subscribe({ lastEventId: 0, filter: ({ id }) => wanted.includes(id) })
    while (subscription.tryNext());
  }
  runInNewContext('gc()')
  // All their filters would take 20 MB.
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(8e6)
})
