/** `position` and `lastDeliveredId` after each read, and the order of reads, wherever the frames come from. */

import { describe, expect, it } from 'vitest'
import { EventBus, type Subscription } from '../../src/index.ts'
import { busWith, observedBus, publish } from '../support/bus/bus.ts'
import { complete, DONE, evicted, notationOf, range } from '../support/bus/frames.ts'
import { framesOf, take } from '../support/bus/reading.ts'

/** Has queued the events 1 to 3, a warning and event 4, and has left 5 and 6 in the ring. */
function behind() {
  const { bus } = observedBus()
  const subscription = bus.subscribe({ maxQueued: 4, onEvicted: 'resume' })
  publish(bus, 6)
  return { bus, subscription }
}

describe.each(['open', 'ended'])('a subscriber that is behind on an %s bus', (state) => {
  function setUp() {
    const { bus, subscription } = behind()
    if (state === 'ended') bus.end()
    return subscription
  }

  it('is at the last event that it has read, before and after a warning and a catch-up', async () => {
    const subscription = setUp()
    for (const id of [1, 2, 3, 3, 4, 5, 6]) {
      await take(subscription, 1)
      expect([subscription.position, subscription.lastDeliveredId]).toEqual([id, id])
    }
  })

  it.each(range(0, 6))('stays where it is if it leaves after %d frames', async (count) => {
    const subscription = setUp()
    await take(subscription, count)
    const { lastDeliveredId } = subscription
    await subscription.return()
    expect([subscription.position, await framesOf(subscription)]).toEqual([lastDeliveredId, [DONE]])
  })
})

it('an event that a waiting read gets counts as delivered at once', () => {
  const bus = busWith(0)
  const subscription = bus.subscribe()
  void subscription.next()
  publish(bus, 1)
  expect([subscription.position, subscription.lastDeliveredId]).toEqual([1, 1])
})

it('evict() ends a subscriber once, with the figures of the overflow that left it behind', async () => {
  const { subscription } = behind()
  await take(subscription, 4)
  subscription.evict()
  subscription.evict()
  const eviction = evicted({ reason: 'queue_overflow', droppedAfter: 3, queueSize: 4, maxQueued: 4 })
  expect(await framesOf(subscription)).toEqual([4, eviction, DONE])
})

it('a subscriber that the ring passes during its catch-up is counted and reported as evicted once', async () => {
  const { bus, reports } = observedBus({ ringSize: 300 })
  const subscription = bus.subscribe({ warnings: false })[Symbol.asyncIterator]()
  publish(bus, 260)
  for (const _ of range(1, 257)) subscription.tryNext()
  publish(bus, 600)
  expect(await framesOf(subscription)).toMatchObject([{ type: 'client_evicted', droppedAfter: 257 }, DONE])
  expect([bus.stats().evicted, reports.map(({ type }) => type)]).toEqual([1, ['client_evicted']])
})

it('a read that a filter makes at the end of a replay gets the first queued event', async () => {
  const bus = busWith(1)
  const reads: ReturnType<Subscription['next']>[] = []
  const subscription: Subscription = bus.subscribe({
    lastEventId: 0,
    filter({ id }) {
      if (id === 1) reads.push(subscription.next())
      return id > 1
    },
  })
  publish(bus, 1)
  const first = subscription.tryNext()
  publish(bus, 1)
  reads.push(subscription.next())
  const frames = [first, ...(await Promise.all(reads)).map(({ value }) => value)]
  expect(frames.map((frame) => frame && notationOf(frame))).toEqual([complete(0), 2, 3])
})

it('a read that a filter has made is answered before a burst can fill the queue', () => {
  const { bus } = observedBus()
  publish(bus, 1)
  const subscription: Subscription = bus.subscribe({
    lastEventId: 0,
    maxQueued: 4,
    filter({ id }) {
      if (id === 1) void subscription.next()
      return id > 1
    },
  })
  publish(bus, 1)
  subscription.tryNext()
  publish(bus, 4)
  expect([subscription.lastDeliveredId, subscription.queued, subscription.evicted]).toEqual([2, 4, false])
})

// Quadratic time would be minutes.
it('the position takes constant time, although a warning waits in a long queue', () => {
  const bus = new EventBus()
  const reader = bus.subscribe({ maxQueued: 400_000 })
  for (let n = 0; n < 300_000; n++) bus.publish({ type: 'a' })
  let sum = 0
  while (reader.tryNext()?.id) sum += reader.position
  expect(sum).toBe((300_000 * 300_001) / 2)
})
