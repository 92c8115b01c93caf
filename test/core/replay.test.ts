import { describe, expect, it, vi } from 'vitest'
import { busWith, publish } from '../support/bus/bus.ts'
import { complete, range, resync } from '../support/bus/frames.ts'
import { framesOf, take } from '../support/bus/reading.ts'

describe('a replay is complete', () => {
  it('however slowly it is read, on a ring of many chunks', async () => {
    const bus = busWith(1000, { ringSize: 1000 })
    const subscription = bus.subscribe({ lastEventId: 0, maxQueued: 5000 })
    const read: unknown[] = []
    for (let i = 0; i < 1000; i++) {
      read.push(...(await take(subscription, 1)))
      publish(bus, 3)
    }
    expect(read).toEqual(range(1, 1000))
    expect((await framesOf(subscription)).filter((frame) => typeof frame === 'number')).toEqual(
      range(1001, 4000),
    )
  })

  it('even when an event empties the ring meanwhile', async () => {
    const bus = busWith(3, { maxRingBytes: 1000 })
    const subscription = bus.subscribe({ lastEventId: 0 })
    bus.publish({ type: 'huge', data: 'x'.repeat(2000) })
    expect(bus.stats().ringEvents).toBe(0)
    expect(await framesOf(subscription)).toEqual([1, 2, 3, complete(3, 3), 4])
  })
})

describe('a trim during a replay', () => {
  it('joins a gap that is still unread, which is counted once', async () => {
    const bus = busWith(6, { ringSize: 4, onDiagnostic() {} })
    const subscription = bus.subscribe({ lastEventId: 0 })
    bus.trim(4)
    expect(await framesOf(subscription)).toEqual([resync('ring_evicted', 0, 5), 5, 6, complete(2, 6)])
    expect(bus.stats().resyncs).toBe(1)
  })

  it('by its own filter deletes the event in question too', async () => {
    const bus = busWith(3, { onDiagnostic() {} })
    const filter = ({ id }: { id: number }) => {
      if (id === 2) bus.trim(2)
      return true
    }
    const frames = await framesOf(bus.subscribe({ lastEventId: 0, filter }))
    expect(frames).toEqual([1, resync('ring_evicted', 1, 3), 3, complete(2, 3)])
  })
})

describe('a replay is lazy', () => {
  it('subscribing reads no event of the log', () => {
    const bus = busWith(5000)
    const filter = vi.fn(() => true)
    for (let i = 0; i < 100; i++) bus.subscribe({ lastEventId: 0, filter })
    expect(filter).not.toHaveBeenCalled()
  })

  it('next() reads one event at a time, a batch 256 frames at the most', async () => {
    const bus = busWith(1000)
    const filter = vi.fn(() => true)
    const subscription = bus.subscribe({ lastEventId: 0, filter })
    await subscription.next()
    expect(filter).toHaveBeenCalledTimes(1)
    await subscription.batches().next()
    expect(filter).toHaveBeenCalledTimes(257)
  })

  it('subscribers at different places of one log do not disturb each other', async () => {
    const bus = busWith(600, { ringSize: 600 })
    const subscriptions = [0, 100, 255, 256, 257, 599].map((cursor) => ({
      cursor,
      subscription: bus.subscribe({ lastEventId: cursor, maxQueued: 1000 }),
    }))
    publish(bus, 300)
    for (const { cursor, subscription } of subscriptions.reverse()) {
      const ids = (await framesOf(subscription)).filter((frame) => typeof frame === 'number')
      expect(ids).toEqual(range(cursor + 1, 900))
    }
  })

  it('subscribers that resume while the ring moves each get what was retained at their moment', async () => {
    const bus = busWith(0, { ringSize: 40 })
    const resumed = []
    for (let head = 1; head <= 400; head++) {
      publish(bus, 1)
      resumed.push({ head, subscription: bus.subscribe({ from: 'earliest', maxQueued: 1000 }) })
    }
    for (const { head, subscription } of resumed) {
      const first = Math.max(1, head - 39)
      const replayed = head - first + 1
      expect(await framesOf(subscription)).toEqual([
        ...range(first, head),
        complete(replayed, head),
        ...range(head + 1, 400),
      ])
    }
  })
})
