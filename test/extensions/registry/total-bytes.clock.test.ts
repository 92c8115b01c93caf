import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { ownHubOf } from '../../../src/bus-internals/hub-of.ts'
import { EventRing } from '../../../src/core/retention/ring.ts'
import { type BusEvent, BusRegistry, EventBus } from '../../../src/index.ts'
import { observedBus, publish, publishBytes } from '../../support/bus/bus.ts'
import { collect, Watched } from '../../support/garbage.ts'
import { busLike } from '../../support/http/surfaces.ts'

/** What an event of 180 bytes counts as. */
const EVENT = 1000

function fill(bus: EventBus, count: number): EventBus {
  for (let n = 0; n < count; n++) publishBytes(bus, 180)
  return bus
}

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

describe('maxTotalBytes', () => {
  it.each([
    [0, RangeError],
    [1.5, RangeError],
    [Number.NaN, RangeError],
    ['1000', TypeError],
  ])('refuses %j', (maxTotalBytes, type) => {
    const create = () => new BusRegistry({ maxTotalBytes: maxTotalBytes as number })
    expect(create).toThrow(type)
    expect(create).toThrow('maxTotalBytes')
  })

  it('makes publish reject data without JSON, which is accepted otherwise', () => {
    const input = { type: 'big', data: 1n }
    const { bus, reports } = observedBus()
    expect(
      new BusRegistry({ maxTotalBytes: EVENT, create: () => bus }).get('a').publish(input),
    ).toBeUndefined()
    expect(reports).toEqual([{ type: 'event_rejected', reason: 'not_serialisable', eventType: 'big' }])
    expect(new BusRegistry().get('a').publish(input)?.id).toBe(1)
    expect(new BusRegistry({ maxTotalBytes: Infinity }).get('a').publish(input)?.id).toBe(1)
  })

  it('delivers an event that exceeds it, and leaves other rooms alone', () => {
    const rooms = new BusRegistry({ maxTotalBytes: 3 * EVENT })
    const quiet = fill(rooms.get('quiet'), 2)
    const live = rooms.get('large').subscribe()
    publishBytes(rooms.get('large'), 3 * EVENT)
    expect(live.tryNext()?.id).toBe(1)
    expect([quiet.earliestAvailableId, rooms.get('large').earliestAvailableId]).toEqual([1, 2])
  })

  it('counts the events that create has published, also asynchronously', async () => {
    const rooms = new BusRegistry({ maxTotalBytes: 5 * EVENT, create: async () => fill(new EventBus(), 3) })
    const buses = [await rooms.get('a'), await rooms.get('b')]
    expect(buses.map((bus) => bus.earliestAvailableId)).toEqual([2, 1])
    expect(rooms.stats().totalBytes).toBe(5 * EVENT)
  })

  it('counts a bus with two names once', () => {
    const bus = new EventBus()
    const rooms = new BusRegistry({ maxTotalBytes: 5 * EVENT, create: () => bus })
    fill(rooms.get('a'), 1)
    fill(rooms.get('b'), 1)
    expect(rooms.stats()).toMatchObject({ totalBytes: 2 * EVENT, published: 2, ringEvents: 2 })
  })

  it('refuses and closes a bus that it cannot limit', async () => {
    const bus = new EventBus()
    const sync = new BusRegistry({ maxTotalBytes: EVENT, create: () => busLike(bus, {}) })
    expect(() => sync.get('a')).toThrow(/maxTotalBytes requires/)
    expect([bus.closed, sync.size]).toEqual([true, 0])
    const async = new BusRegistry({ maxTotalBytes: EVENT, create: async () => busLike(new EventBus(), {}) })
    await expect(async.get('a')).rejects.toThrow(TypeError)
  })

  it('frees the events that it drops', async () => {
    const watched = new Watched()
    const rooms = new BusRegistry({ maxTotalBytes: 2 * EVENT })
    for (const name of ['a', 'a', 'b', 'c'])
      rooms.get(name).publish({ type: 'x', data: watched.payload(100) })
    expect(await watched.alive()).toEqual([2, 3])
    expect(rooms.size).toBe(3)
  })

  it('limits a released bus that somebody holds', () => {
    const rooms = new BusRegistry({ maxTotalBytes: 3 * EVENT, idleMs: 10 })
    const held = fill(rooms.get('held'), 2)
    vi.advanceTimersByTime(10)
    expect(rooms.stats()).toMatchObject({ buses: 0, ringEvents: 2, totalBytes: 2 * EVENT })
    fill(rooms.get('busy'), 2)
    expect(held.earliestAvailableId).toBe(2)
  })

  it.each([0, 3])('lets a released bus be collected, before %i more events', async (count) => {
    const watched = new Watched()
    const rooms = new BusRegistry({ maxTotalBytes: 3 * EVENT, idleMs: 10 })
    rooms.get('idle').publish({ type: 'x', data: watched.payload() })
    vi.advanceTimersByTime(10)
    expect(await watched.alive()).toEqual([])
    fill(rooms.get('busy'), count)
    expect(rooms.stats()).toMatchObject({ ringEvents: count, totalBytes: count * EVENT })
  })

  it('follows a backend that replaces its ring and does not measure', () => {
    const rooms = new BusRegistry({ maxTotalBytes: 2 * EVENT })
    const ring = new EventRing({ ringSize: 10, maxRingBytes: Infinity, startAfterId: 0 })
    ownHubOf(fill(rooms.get('a'), 2)).memory.setRing(ring)
    expect(rooms.stats().totalBytes).toBe(0)
    const source = fill(new EventBus(), 3).subscribe({ lastEventId: 0 })
    // `append` tells what the backend's own limits retain, which its log still has.
    for (let n = 0; n < 3; n++) expect(ring.append(source.tryNext() as BusEvent, 0)).toBe(1)
    expect([ring.earliestId, rooms.stats().totalBytes]).toEqual([2, 2 * EVENT])
  })
})

describe('the stats of a registry', () => {
  it('sum up its buses', () => {
    const rooms = new BusRegistry({ create: () => new EventBus({ ringSize: 5, maxQueued: 4 }) })
    rooms.get('a').subscribe()
    publish(rooms.get('a'), 7)
    publish(rooms.get('b'), 2)
    rooms.get('a').subscribe({ lastEventId: 0 })
    rooms.get('b').subscribe()
    rooms.get('b').publish({ type: '' })
    expect(rooms.stats()).toEqual({
      buses: 2,
      subscribers: 2,
      published: 9,
      received: 0,
      refused: 0,
      backendAvailable: true,
      rejected: 1,
      warned: 1,
      evicted: 1,
      resyncs: 1,
      ringEvents: 7,
      ringBytes: 0,
      totalBytes: 0,
    })
  })

  it('keep the counts of buses that are gone', async () => {
    const rooms = new BusRegistry({ idleMs: 10 })
    for (const name of ['deleted', 'closed', 'idle']) publish(rooms.get(name), 2)
    rooms.delete('deleted')
    rooms.get('closed').close()
    vi.advanceTimersByTime(10)
    await collect()
    publish(rooms.get('idle'), 1)
    expect(rooms.stats()).toMatchObject({ buses: 1, published: 7, ringEvents: 1 })
    await rooms.close()
    expect(rooms.stats()).toMatchObject({ buses: 0, published: 7, ringEvents: 0 })
  })

  it('leave out a bus that is being made', () => {
    const rooms = new BusRegistry({ create: () => new Promise<EventBus>(() => {}) })
    void rooms.get('a')
    expect(rooms.stats()).toMatchObject({ buses: 1, published: 0 })
  })
})
