import { describe, expect, it } from 'vitest'
import type { Frame, Subscription } from '../../src/index.ts'
import { busWith, publish } from '../support/bus/bus.ts'
import { complete, notationOf, range, resync, warning } from '../support/bus/frames.ts'
import { settled } from '../support/bus/reading.ts'

type Batches = AsyncIterator<Parameters<typeof notationOf>[0][], unknown>

async function batch(batches: Batches) {
  const result = await settled(batches.next())
  if (result === undefined) return 'idle'
  return result.value.done === true
    ? 'done'
    : (result.value.value as Parameters<typeof notationOf>[0][]).map(notationOf)
}

describe('batches()', () => {
  it('joins resync, replay, replay_complete, live events and warnings', async () => {
    const bus = busWith(5, { ringSize: 2 })
    const batches = bus.subscribe({ lastEventId: 0, maxQueued: 4 }).batches()
    publish(bus, 3)
    expect(await batch(batches)).toEqual([
      resync('ring_evicted', 0, 4),
      4,
      5,
      complete(2, 5),
      6,
      7,
      8,
      warning({ queueSize: 3, maxQueued: 4, lastEventId: 8 }),
    ])
  })

  it('never gives an empty array: it waits, or is done', async () => {
    const bus = busWith(5)
    const nothing = bus.subscribe({ lastEventId: 0, filter: () => false }).batches()
    expect(await batch(nothing)).toEqual([complete(0)])
    const waiting = bus.subscribe().batches()
    const next = waiting.next()
    expect(await settled(next)).toBeUndefined()
    bus.close()
    expect(await next).toEqual({ value: undefined, done: true })
  })

  it('throw(error) ends the subscription, and rejects with that error', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    const batches = subscription.batches()
    publish(bus, 2)
    const error = new Error('thrown')
    await expect(batches.throw?.(error)).rejects.toBe(error)
    expect([subscription.closed, subscription.queued, bus.subscriberCount]).toEqual([true, 0, 0])
    expect(await batches.next()).toEqual({ value: undefined, done: true })
  })

  it('ends the subscription when it is disposed of', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    publish(bus, 2)
    await subscription.batches()[Symbol.asyncDispose]()
    expect([subscription.closed, subscription.queued, bus.subscriberCount]).toEqual([true, 0, 0])
  })

  it('catches up after an overflow once its iterator was taken, as by Readable.from', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe({ warnings: false })
    const batches = subscription.batches()[Symbol.asyncIterator]()
    publish(bus, 300)
    expect([await batch(batches), await batch(batches)].flat()).toEqual(range(1, 300))
  })

  it('gives arrays that the reader owns: changing one changes nothing else', async () => {
    const bus = busWith(0)
    const batches = bus.subscribe().batches()
    publish(bus, 2)
    const first = (await batches.next()).value
    publish(bus, 2)
    const second = (await batches.next()).value
    first?.splice(0)
    expect(second?.map(notationOf)).toEqual([3, 4])
  })
})

describe('overlapping reads', () => {
  it('settle in that order', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    const order: number[] = []
    const reads = [0, 1, 2].map((n) => subscription.next().then(() => order.push(n)))
    publish(bus, 3)
    await Promise.all(reads)
    expect(order).toEqual([0, 1, 2])
  })

  it('are not overtaken if a filter has made one during the replay', async () => {
    const bus = busWith(1)
    const reads: Promise<IteratorResult<Frame>>[] = []
    const subscription: Subscription = bus.subscribe({
      lastEventId: 0,
      filter({ id }) {
        if (id === 1) reads.push(subscription.next())
        return id > 1
      },
    })
    publish(bus, 2)
    expect(subscription.tryNext()?.type).toBe('replay_complete')
    reads.push(subscription.next())
    expect((await Promise.all(reads)).map(({ value }) => value.id)).toEqual([2, 3])
  })

  it('all settle when the stream ends, however many there are', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    const reads = Array.from({ length: 1000 }, () => subscription.next())
    publish(bus, 1)
    bus.close()
    const results = await Promise.all(reads)
    expect(results.filter((result) => result.done !== true)).toHaveLength(1)
    expect(results[0]?.value).toMatchObject({ id: 1 })
  })
})
