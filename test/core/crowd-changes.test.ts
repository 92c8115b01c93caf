/** Readers in a crowd share their backlogs. None of that may show when one of them, or the crowd, changes. */

import { expect, it } from 'vitest'
import type { EventBus, Subscription } from '../../src/index.ts'
import { busWith, publish } from '../support/bus/bus.ts'
import { DONE, evicted, range } from '../support/bus/frames.ts'
import { framesOf, take } from '../support/bus/reading.ts'

const crowdOf = (bus: EventBus) => range(1, 40).map(() => bus.subscribe())

/** Acts in the fan-out of the first event: after the present subscribers, and before later ones. */
function duringFirstFanOut(bus: EventBus, act: () => unknown): void {
  bus.subscribe({ filter: ({ id }) => id === 1 && Boolean(act()) })
}

it('a reader that has read its queue is at the last event, and its next read gets the next one', async () => {
  const bus = busWith(0)
  const [reader] = crowdOf(bus) as [Subscription]
  publish(bus, 3)
  expect([await take(reader, 3), reader.position]).toEqual([[1, 2, 3], 3])
  expect(await framesOf(reader)).toEqual([])
  publish(bus, 1)
  expect(await framesOf(reader)).toEqual([4])
})

it.each([
  ['grows', (bus: EventBus) => bus.subscribe()],
  ['disperses', (_: EventBus, others: Subscription[]) => others.map((other) => other.return())],
])('a reader gets each event once while the crowd %s', async (_, change) => {
  const bus = busWith(0)
  const [reader, ...others] = crowdOf(bus) as [Subscription, ...Subscription[]]
  publish(bus, 2)
  change(bus, others)
  publish(bus, 2)
  expect(await framesOf(reader)).toEqual(range(1, 4))
})

it('readers that come and go between events each get those of their time', async () => {
  const bus = busWith(0)
  const open = crowdOf(bus).map((reader) => ({ reader, firstId: 1 }))
  for (const id of range(1, 100)) {
    publish(bus, 1)
    const [{ reader, firstId }] = open.splice(id % open.length, 1) as [(typeof open)[0]]
    expect(await framesOf(reader)).toEqual(range(firstId, id))
    await reader.return()
    open.push({ reader: bus.subscribe(), firstId: id + 1 })
  }
})

it('a reader that reads an event during its fan-out is at that event', () => {
  const bus = busWith(0)
  const [reader] = crowdOf(bus) as [Subscription]
  const seen: unknown[] = []
  duringFirstFanOut(bus, () => seen.push(reader.tryNext()?.id, reader.tryNext(), reader.position))
  publish(bus, 1)
  expect(seen).toEqual([1, undefined, 1])
})

it('a reader that waits for the next event during a fan-out is at the one that it has read', () => {
  const bus = busWith(0)
  const [reader] = crowdOf(bus) as [Subscription]
  const positions: number[] = []
  duringFirstFanOut(bus, () => {
    reader.tryNext()
    void reader.next()
    positions.push(reader.position)
  })
  publish(bus, 1)
  expect(positions).toEqual([1])
})

it('an eviction reaches no other reader, and the evicted one keeps its queue', async () => {
  const bus = busWith(0)
  const [reader, other] = crowdOf(bus) as [Subscription, Subscription]
  publish(bus, 2)
  reader.evict()
  publish(bus, 1)
  const eviction = evicted({ reason: 'queue_overflow', droppedAfter: 0, queueSize: 2, maxQueued: 256 })
  expect(await framesOf(reader)).toEqual([1, 2, eviction, DONE])
  expect(await framesOf(other)).toEqual([1, 2, 3])
})

it('a reader that is closed before the fan-out has reached it gets no event', async () => {
  const bus = busWith(0)
  duringFirstFanOut(bus, () => reader.return())
  const [reader] = crowdOf(bus) as [Subscription]
  publish(bus, 1)
  expect(await framesOf(reader)).toEqual([DONE])
})

it('the rest of a crowd gets an event whose only reader so far has left', async () => {
  const bus = busWith(0)
  const first = bus.subscribe()
  duringFirstFanOut(bus, () => first.return())
  const [reader] = crowdOf(bus) as [Subscription]
  publish(bus, 2)
  expect(await framesOf(reader)).toEqual([1, 2])
})

it.each([1, 40])('queuedBytes is 0 without a byte limit, beside %d other readers', (others) => {
  const bus = busWith(0)
  for (const _ of range(1, others)) bus.subscribe()
  const reader = bus.subscribe({ filter: () => true })
  publish(bus, 3)
  expect([reader.queued, reader.queuedBytes]).toEqual([3, 0])
})
