import { describe, expect, it } from 'vitest'
import { followBus, readHistory } from '../../src/index.ts'
import { complete, DONE, range, resync } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import {
  beforeNext,
  type ConformingBus,
  gap,
  nextFrame,
  pagedIds,
  publish,
  publishBytes,
  publishMany,
  Reports,
  read,
  rest,
  type World,
} from './world.ts'

/** Rejects, whether the bus throws or rejects. */
const trim = async (bus: ConformingBus, ...args: unknown[]) => bus.trim(...(args as []))

export function trimming({ open, busWith, has }: World): void {
  it('deletes the events up to an ID, and tells a subscriber that needs them', async () => {
    const bus = await busWith(5)
    expect(await bus.trim(3)).toBeUndefined()
    expect(bus.earliestAvailableId).toBe(4)
    expect(await read(bus.subscribe({ lastEventId: 2 }), 4)).toEqual([gap(bus, 2, 4), 4, 5, complete(2, 5)])
    expect(await read(bus.subscribe({ lastEventId: 3 }), 3)).toEqual([4, 5, complete(2, 5)])
  })

  it('deletes all events by default, and continues the IDs and the epoch', async () => {
    const bus = await busWith(3)
    const { epoch } = bus
    await bus.trim()
    expect(bus).toMatchObject({ epoch, lastEventId: 3, earliestAvailableId: 4 })
    expect(await read(bus.subscribe({ lastEventId: 3, epoch }), 1)).toEqual([complete(0)])
    expect(await read(bus.subscribe({ lastEventId: 0, epoch }), 2)).toEqual([gap(bus, 0, 4), complete(0)])
    expect(await publish(bus, 2)).toEqual([4, 5])
    expect(await read(bus.subscribe({ lastEventId: 3, epoch }), 3)).toEqual([4, 5, complete(2, 5)])
  })

  it('returns a promise only where publish does', async () => {
    const bus = await busWith(1)
    const published = bus.publish({ type: 'tick' })
    const trimmed = bus.trim()
    expect(trimmed instanceof Promise).toBe(published instanceof Promise)
    await Promise.all([published, trimmed])
  })

  it.each([9, Infinity])('to %d leaves the events that are published later', async (toId) => {
    const bus = await busWith(3)
    await bus.trim(toId)
    expect(await publish(bus, 2)).toEqual([4, 5])
    expect(await pagedIds(bus)).toEqual([4, 5])
  })

  it('changes nothing for an ID that is gone already, for 0, or on an empty bus', async () => {
    const { bus } = await open()
    await bus.trim()
    expect(await publish(bus, 4)).toEqual([1, 2, 3, 4])
    await bus.trim(0)
    expect(await pagedIds(bus)).toEqual([1, 2, 3, 4])
    for (const toId of [2, 2, 1]) await bus.trim(toId)
    expect(await pagedIds(bus)).toEqual([3, 4])
  })

  it('leaves other logs alone', async () => {
    const [bus, other] = [await busWith(3), await busWith(3)]
    await bus.trim()
    expect(await pagedIds(other)).toEqual([1, 2, 3])
  })

  it('makes room within ringSize and maxRingBytes', async () => {
    const { bus } = await open({ ringSize: 4, maxRingBytes: 400 })
    await publishBytes(bus, 100, 100, 100, 100)
    await bus.trim(3)
    if (has('ring figures')) expect(bus.stats()).toMatchObject({ ringEvents: 1, ringBytes: 100 })
    await publishBytes(bus, 100, 100, 100)
    expect(await pagedIds(bus)).toEqual([4, 5, 6, 7])
    await publishBytes(bus, 100)
    expect(await pagedIds(bus)).toEqual([5, 6, 7, 8])
  })

  it('is no gap for a subscriber without a cursor', async () => {
    const bus = await busWith(5)
    const early = bus.subscribe({ from: 'earliest' })
    await bus.trim(3)
    for (const stream of [early, bus.subscribe({ from: 'earliest' }), bus.subscribe({ from: { last: 4 } })]) {
      expect(await read(stream, 3)).toEqual([4, 5, complete(2, 5)])
    }
  })

  it.each([-1, 1.5, Number.NaN, -Infinity, '2', null, 2n, {}])('refuses the ID %s', async (toId) => {
    const bus = await busWith(3)
    await expect(trim(bus, toId)).rejects.toMatchObject({ code: 'invalid_argument' })
    expect(await pagedIds(bus)).toEqual([1, 2, 3])
  })

  it.each([null, true, { force: 'yes' }])('refuses the options %j', async (options) => {
    const bus = await busWith(3)
    await expect(trim(bus, 2, options)).rejects.toMatchObject({ code: 'invalid_argument' })
    expect(await pagedIds(bus)).toEqual([1, 2, 3])
  })

  it('works on a bus that has ended, which stays ended', async () => {
    const bus = await busWith(4)
    await bus.end()
    await bus.trim(2)
    expect(await rest(bus.subscribe({ lastEventId: 0 }))).toEqual([
      gap(bus, 0, 3),
      3,
      4,
      complete(2, 4),
      DONE,
    ])
    await bus.trim()
    expect(await rest(bus.subscribe({ lastEventId: 3 }))).toEqual([gap(bus, 3, 5), complete(0), DONE])
    expect(await bus.publish({ type: 'late' })).toBeUndefined()
  })

  it('fails on a closed bus', async () => {
    const bus = await busWith(3)
    await bus.close()
    await expect(trim(bus)).rejects.toMatchObject({ code: 'bus_closed' })
  })

  describe('during a replay', () => {
    it('skips the deleted events, and reports the gap', async () => {
      const reports = new Reports()
      const bus = await busWith(6, { onDiagnostic: reports.onDiagnostic })
      const stream = bus.subscribe({ lastEventId: 0, label: 'slow' })
      expect(await read(stream, 2)).toEqual([1, 2])
      await bus.trim(4)
      expect(await read(stream, 4)).toEqual([gap(bus, 2, 5), 5, 6, complete(4, 6)])
      expect(await beforeNext(bus, stream)).toEqual([])
      expect(await reports.first('state_resync_required')).toMatchObject([{ label: 'slow' }])
      expect(bus.stats().resyncs).toBe(1)
    })

    it('is no gap if the subscriber has read those events', async () => {
      const bus = await busWith(4)
      const stream = bus.subscribe({ lastEventId: 0 })
      await read(stream, 2)
      await bus.trim(2)
      expect(await read(stream, 3)).toEqual([3, 4, complete(4, 4)])
    })

    it('widens a gap that the subscriber has yet to read', async () => {
      const bus = await busWith(6, { ringSize: 4 })
      const stream = bus.subscribe({ lastEventId: 9 })
      await bus.trim(5)
      const reset = resync('epoch_reset', 9, 6, { epoch: bus.epoch })
      expect(await read(stream, 3)).toEqual([reset, 6, complete(1, 6)])
    })

    it('is a gap for a subscriber without a cursor once it has read an event', async () => {
      const bus = await busWith(4)
      const stream = bus.subscribe({ from: 'earliest' })
      await read(stream, 1)
      await bus.trim()
      expect(await read(stream, 2)).toEqual([gap(bus, 1, 5), complete(1, 1)])
    })

    it('skips events of a long replay that were already loaded', async () => {
      const { bus } = await open()
      await publishMany(bus, 1300)
      const stream = bus.subscribe({ lastEventId: 0 })
      await read(stream, 1)
      await bus.trim(10)
      expect(await read(stream, 2)).toEqual([gap(bus, 1, 11), 11])
      await bus.trim(1298)
      expect(await read(stream, 4)).toEqual([gap(bus, 11, 1299), 1299, 1300, complete(4, 1300)])
    })
  })

  describe('with live subscribers', () => {
    it('leaves queued events readable', async () => {
      const bus = await busWith(2)
      const [live, resumed] = [bus.subscribe(), bus.subscribe({ lastEventId: 0 })]
      await read(resumed, 1)
      await publish(bus, 2)
      await bus.trim()
      expect(await beforeNext(bus, live)).toEqual([3, 4])
      expect(await read(resumed, 5)).toEqual([gap(bus, 1, 3), complete(1, 1), 3, 4, 5])
    })

    it('tells one that is behind its queue what it has missed', async () => {
      const { bus } = await open()
      const stream = bus.subscribe({ maxQueued: 2, onEvicted: 'resume', warnings: false })
      await publish(bus, 6)
      await bus.trim(4)
      expect(await beforeNext(bus, stream)).toEqual([1, 2, gap(bus, 2, 5), 5, 6])
    })

    it('gives followBus the gap, with a cursor that resumes after it', async () => {
      const bus = await busWith(5)
      const follower = followBus(bus, { cursor: `${bus.epoch}:0` })
      expect((await nextFrame(follower))?.frame.id).toBe(1)
      await bus.trim(3)
      const item = await nextFrame(follower)
      expect(item).toMatchObject({ cursor: `${bus.epoch}:3`, frame: { type: 'state_resync_required' } })
      for (const one of [follower, followBus(bus, { cursor: item?.cursor })]) {
        expect((await nextFrame(one))?.frame.id).toBe(4)
        await one.return()
      }
    })
  })

  if (!has('several nodes')) return

  describe('on another node', () => {
    async function pair(count: number) {
      const { bus, another } = await open()
      const other = (await another?.()) as ConformingBus
      await publishMany(bus, count)
      await other.catchUp?.()
      return { bus, other, another: another as () => Promise<ConformingBus> }
    }

    it('holds for every replay and page that starts afterwards', async () => {
      const { bus, other, another } = await pair(5)
      await bus.trim(2)
      expect(await read(other.subscribe({ lastEventId: 0 }), 2)).toEqual([gap(bus, 0, 3), 3])
      await bus.trim(3)
      expect(await read(other.subscribe({ from: 'earliest' }), 1)).toEqual([4])
      await bus.trim(4)
      expect(await pagedIds(other)).toEqual([5])
      await bus.trim()
      const late = await another()
      expect(late).toMatchObject({ epoch: bus.epoch, lastEventId: 5, earliestAvailableId: 6 })
      expect(await publish(late, 1)).toEqual([6])
    })

    it('holds for an ended log too', async () => {
      const { bus, other, another } = await pair(3)
      await bus.end()
      await other.catchUp?.()
      const late = await another()
      await bus.trim(2)
      for (const node of [other, late]) {
        expect(await rest(node.subscribe({ lastEventId: 0 }))).toEqual([
          gap(bus, 0, 3),
          3,
          complete(1, 3),
          DONE,
        ])
      }
    })

    it('reaches a replay in progress', async () => {
      const { bus, other } = await pair(5)
      const stream = other.subscribe({ lastEventId: 0 })
      await read(stream, 1)
      await bus.trim(4)
      await until(() => other.earliestAvailableId === 5)
      expect(await read(stream, 3)).toEqual([gap(bus, 1, 5), 5, complete(2, 5)])
    })

    it('does not disturb a subscriber that is up to date', async () => {
      const { bus, other } = await pair(3)
      const stream = other.subscribe()
      await bus.trim()
      await until(() => other.earliestAvailableId === 4)
      expect(await beforeNext(bus, stream)).toEqual([])
    })

    it('includes events that the trimming node has yet to read, with Infinity', async () => {
      const { bus, other } = await pair(0)
      await publish(other, 3)
      await bus.trim(Infinity)
      expect(await readHistory(other)).toMatchObject({ events: [], truncated: true, lastEventId: 3 })
    })

    it('may overlap with trims and publishes', async () => {
      const { bus, other } = await pair(6)
      await Promise.all([
        bus.trim(4),
        other.trim(2),
        publishMany(bus, 3),
        other.trim(5),
        publishMany(other, 3),
      ])
      for (const node of [bus, other]) expect(await pagedIds(node)).toEqual(range(6, 12))
    })
  })
}
