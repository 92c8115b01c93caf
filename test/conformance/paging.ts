import { describe, expect, it } from 'vitest'
import { type BusEvent, type HistoryOptions, readHistory } from '../../src/index.ts'
import { complete, range } from '../support/bus/frames.ts'
import {
  type ConformingBus,
  pagedIds,
  publish,
  publishBytes,
  publishEvent,
  publishMany,
  read,
  type World,
} from './world.ts'

async function page(bus: ConformingBus, options?: HistoryOptions) {
  const { events, hasMore, truncated } = await readHistory(bus, options)
  return { ids: events.map(({ id }) => id), hasMore, truncated }
}

const isEven = ({ id }: BusEvent) => id % 2 === 0

/** On a bus that has published 10 events and retains those from 3 on. */
const PAGES: [HistoryOptions, number[], ('hasMore' | 'truncated')[]][] = [
  [{}, range(3, 10), ['truncated']],
  [{ limit: 3 }, [8, 9, 10], ['hasMore']],
  [{ limit: 8 }, range(3, 10), ['truncated']],
  [{ before: 8, limit: 3 }, [5, 6, 7], ['hasMore']],
  [{ before: 5, limit: 3 }, [3, 4], ['truncated']],
  [{ before: 3 }, [], ['truncated']],
  [{ before: 1 }, [], []],
  [{ before: 99, limit: 1 }, [10], ['hasMore']],
  [{ after: 0, limit: 3 }, [3, 4, 5], ['hasMore', 'truncated']],
  [{ after: 2, limit: 3 }, [3, 4, 5], ['hasMore']],
  [{ after: 7, limit: 3 }, [8, 9, 10], []],
  [{ after: 10 }, [], []],
  [{ after: 11 }, [], ['truncated']],
  [{ after: 4, before: 8 }, [5, 6, 7], []],
  [{ after: 4, before: 8, limit: 2 }, [5, 6], ['hasMore']],
  [{ after: 6, before: 7 }, [], []],
  [{ after: 8, before: 4 }, [], []],
  [{ filter: isEven, limit: 2 }, [8, 10], ['hasMore']],
  [{ filter: isEven, limit: 4 }, [4, 6, 8, 10], ['truncated']],
  [{ filter: isEven, after: 4, before: 10, limit: 2 }, [6, 8], []],
]

export function paging({ open, busWith, has }: World): void {
  it('returns an empty page for a new bus', async () => {
    const { bus } = await open()
    const { epoch } = bus
    expect(await readHistory(bus)).toEqual({
      events: [],
      hasMore: false,
      truncated: false,
      epoch,
      lastEventId: 0,
    })
  })

  it('returns the events as they were published', async () => {
    const { bus } = await open({ maxAgeMs: 3_600_000 })
    const events = [
      await publishEvent(bus, { type: 'a', data: { text: 'é\n😀' }, _meta: { trace: 'x' } }),
      await publishEvent(bus, { type: 'b' }),
    ]
    bus.publishEphemeral({ type: 'typing' })
    const { epoch } = bus
    expect(await readHistory(bus)).toEqual({
      events,
      hasMore: false,
      truncated: false,
      epoch,
      lastEventId: 2,
    })
  })

  it.each(['ringSize', 'trim'])(
    'keeps to its bounds, limit and filter, after %s dropped events',
    async (how) => {
      const bus = await busWith(10, how === 'ringSize' ? { ringSize: 8 } : {})
      if (how === 'trim') await bus.trim(2)
      for (const [options, ids, flags] of PAGES) {
        const expected = { ids, hasMore: flags.includes('hasMore'), truncated: flags.includes('truncated') }
        expect(await page(bus, options), JSON.stringify(options)).toEqual(expected)
      }
    },
  )

  it('serves no more than maxRingBytes retains', async () => {
    const { bus } = await open({ maxRingBytes: 250 })
    await publishBytes(bus, 100, 100, 100, 100)
    expect(await page(bus)).toEqual({ ids: [3, 4], hasMore: false, truncated: true })
  })

  it('returns nothing for IDs of another epoch', async () => {
    const bus = await busWith(3)
    for (const bound of [{ before: 3 }, { after: 1 }]) {
      expect(await page(bus, { ...bound, epoch: 'other' })).toEqual({
        ids: [],
        hasMore: false,
        truncated: true,
      })
      expect((await page(bus, { ...bound, epoch: bus.epoch })).ids).toHaveLength(2)
    }
    expect(await readHistory(bus, { epoch: 'other' })).toMatchObject({ truncated: false, epoch: bus.epoch })
  })

  it('gives a cursor from which a subscriber misses nothing', async () => {
    const bus = await busWith(3)
    const { epoch, lastEventId } = await readHistory(bus, { filter: isEven })
    await publish(bus, 2)
    expect(await read(bus.subscribe({ epoch, lastEventId }), 3)).toEqual([4, 5, complete(2, 5)])
  })

  it('uses no subscriber slot', async () => {
    const bus = await busWith(3, { maxSubscribers: 1 })
    bus.subscribe()
    const counts = new Set<number>()
    expect((await page(bus, { filter: () => !!counts.add(bus.subscriberCount) })).ids).toEqual([1, 2, 3])
    expect([...counts]).toEqual([1])
    expect(bus.stats()).toMatchObject({ refused: 0, resyncs: 0 })
  })

  it('works after the end, and fails after close', async () => {
    const bus = await busWith(2)
    await bus.end()
    expect(await pagedIds(bus)).toEqual([1, 2])
    await bus.close()
    await expect(readHistory(bus)).rejects.toMatchObject({ code: 'bus_closed' })
  })

  it('refuses invalid options', async () => {
    const bus = await busWith(1)
    const limits = [0, 1001, 1.5, Infinity, '5'].map((limit) => ({ limit }))
    const bounds = [-1, 1.5, Number.NaN, '1'].flatMap((id) => [{ before: id }, { after: id }])
    for (const options of [null, ...limits, ...bounds, { filter: 'tick' }, { epoch: 1 }]) {
      await expect(readHistory(bus, options as never)).rejects.toMatchObject({ code: 'invalid_argument' })
    }
  })

  it('rejects if the filter throws or is asynchronous', async () => {
    const bus = await busWith(1)
    const error = new Error('broken')
    const filter = () => {
      throw error
    }
    await expect(readHistory(bus, { filter })).rejects.toBe(error)
    await expect(readHistory(bus, { filter: (async () => true) as never })).rejects.toThrow(TypeError)
  })

  it('reaches every event of a log that is longer than a shared-log bus keeps in memory', async () => {
    const { bus, another } = await open()
    const events = await publishMany(bus, 2300)
    for (const node of another ? [bus, await another()] : [bus]) {
      expect((await page(node)).ids).toEqual(range(2201, 2300))
      const backward: BusEvent[] = []
      const forward: BusEvent[] = []
      for (const hasMore of [true, true, false]) {
        const older = await readHistory(node, { before: backward[0]?.id, limit: 1000 })
        const newer = await readHistory(node, { after: forward.at(-1)?.id ?? 0, limit: 1000 })
        expect([older, newer]).toMatchObject(Array(2).fill({ hasMore, truncated: false }))
        backward.unshift(...older.events)
        forward.push(...newer.events)
      }
      expect(backward).toEqual(events)
      expect(forward).toEqual(events)
      expect((await page(node, { filter: ({ id }) => id % 1100 === 7 })).ids).toEqual([7, 1107, 2207])
    }
  })

  if (!has('several nodes')) return

  describe('on another node', () => {
    it('sees every publish that has resolved', async () => {
      const { bus, another } = await open()
      const other = (await another?.()) as ConformingBus
      for (const id of range(1, 5)) {
        await publish(bus, 1)
        expect(await readHistory(other, { limit: 1 })).toMatchObject({ events: [{ id }], lastEventId: id })
      }
    })
  })
}
