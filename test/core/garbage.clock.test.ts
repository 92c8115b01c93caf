/** The main memory bounds. A process of their own keeps the heap small, and so the collections short. */

import { describe, expect, it } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { busWith, publish } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { framesOf } from '../support/bus/reading.ts'
import { publishWatched } from '../support/bus/watched.ts'
import { collect, Watched } from '../support/garbage.ts'

describe('payloads out of the ring are collectable', () => {
  it('with a byte cap: what the bus can reach never exceeds maxRingBytes', async () => {
    const bus = busWith(0, { maxRingBytes: 10_000 })
    const watched = new Watched()
    publishWatched(bus, watched, 300, 1000)
    const { ringEvents } = bus.stats()
    expect(ringEvents).toBe(9)
    expect(await watched.alive()).toEqual(range(300 - ringEvents, 299))
    publishWatched(bus, watched, 1, 50_000)
    expect(await watched.alive()).toEqual([])
    expect(bus.lastEventId).toBe(301)
  })

  it('after a trim, also if a replay has seen them', async () => {
    const bus = busWith(0)
    const watched = new Watched()
    publishWatched(bus, watched, 100)
    await bus.subscribe({ lastEventId: 0 }).return()
    bus.trim()
    expect(await watched.alive()).toEqual([])
  })

  it('after close, while the bus is still held', async () => {
    const bus = busWith(0)
    const watched = new Watched()
    publishWatched(bus, watched, 3)
    bus.close()
    expect([await watched.alive(), bus.lastEventId]).toEqual([[], 3])
  })
})

it('a ring that was emptied takes no memory for its slots', async () => {
  await collect()
  const before = process.memoryUsage().heapUsed
  const bus = busWith(100_000, { ringSize: 100_000 })
  bus.trim()
  await collect()
  // They would take 800 kB.
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(400_000)
  expect(bus.lastEventId).toBe(100_000)
})

describe('what a subscriber holds', () => {
  it('is its cap at the most, when nobody reads: evicted once, then nothing more', async () => {
    const bus = busWith(0, { ringSize: 0 })
    const watched = new Watched()
    const subscription = bus.subscribe({ maxQueued: 10 })
    publishWatched(bus, watched, 5000)
    expect(await watched.alive()).toEqual(range(0, 9))
    expect([subscription.queued, bus.stats().evicted]).toEqual([10, 1])
  })

  it('is nothing once it has caught up, not even the event that did not fit', async () => {
    const bus = busWith(0, { ringSize: 10 })
    const watched = new Watched()
    const subscription = bus.subscribe({ maxQueued: 2, onEvicted: 'resume', warnings: false })
    publishWatched(bus, watched, 5)
    expect(await framesOf(subscription)).toEqual(range(1, 5))
    bus.trim()
    publish(bus, 1)
    expect(await watched.alive()).toEqual([])
    expect(subscription.closed).toBe(false)
  })

  it('does not grow while it stays a few events behind', async () => {
    const bus = busWith(0, { ringSize: 0 })
    const subscription = bus.subscribe()
    bus.publish({ type: 'a' })
    await collect()
    const before = process.memoryUsage().heapUsed
    for (let n = 0; n < 250_000; n++) {
      bus.publish({ type: 'a' })
      subscription.tryNext()
    }
    await collect()
    // A slot for each event would take 2 MB.
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(1_000_000)
    expect(subscription.queued).toBe(1)
  })

  it('of a replay is nothing once it was read to its end', async () => {
    const bus = busWith(0, { ringSize: 100 })
    const watched = new Watched()
    publishWatched(bus, watched, 100)
    const slow = bus.subscribe({ lastEventId: 0 })
    publishWatched(bus, watched, 100)
    await framesOf(slow)
    publishWatched(bus, watched, 1)
    await framesOf(slow)
    expect(await watched.alive()).toEqual(range(101, 200))
    expect(slow.lastDeliveredId).toBe(201)
  })
})

it.each([{}, { filter: () => true }])(
  'a bus does not keep a subscription that has returned: %o',
  async (options) => {
    const bus = busWith(0)
    const reference = new WeakRef(bus.subscribe(options))
    bus.publish({ type: 'a' })
    await reference.deref()?.return()
    await collect()
    expect([reference.deref(), bus.subscriberCount]).toEqual([undefined, 0])
  },
)

it('a subscription does not keep the last frame that it has handed to a waiting read', async () => {
  const watched = new Watched()
  const bus = new EventBus({ ringSize: 0 })
  const subscription = bus.subscribe()
  const isRead = subscription.next().then(({ done }) => !done)
  bus.publish({ type: 'a', data: watched.payload() })
  expect([await isRead, await watched.alive(), subscription.closed]).toEqual([true, [], false])
})
