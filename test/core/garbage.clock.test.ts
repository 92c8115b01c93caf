/** The main memory bounds. A process of their own keeps the heap small, and so the collections short. */

import { describe, expect, it } from 'vitest'
import { busWith } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { framesOf } from '../support/bus/reading.ts'
import { publishWatched } from '../support/bus/watched.ts'
import { Watched } from '../support/garbage.ts'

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
