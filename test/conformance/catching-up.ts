import { describe, expect, it } from 'vitest'
import type { Frame, SubscribeOptions, Subscription } from '../../src/index.ts'
import { DONE, type Notation, range } from '../support/bus/frames.ts'
import {
  beforeNext,
  type OpenOptions,
  publish,
  publishMany,
  Reports,
  read,
  rest,
  type World,
} from './world.ts'

const evictedAfter = (droppedAfter: unknown) =>
  expect.objectContaining({ type: 'client_evicted', droppedAfter })

/** Each takes the one event that is queued, or none. */
const FIRST_READS: Record<string, (subscription: Subscription<Frame>) => unknown> = {
  next: (subscription) => subscription.next(),
  tryNext: (subscription) => subscription.tryNext(),
  receive: (subscription) => new Promise((resolve, reject) => subscription.receive(resolve, reject)),
  'a batch': (subscription) => subscription.batches().next(),
  'taking its iterator': (subscription) => subscription[Symbol.asyncIterator](),
  'taking the iterator of its batches': (subscription) => subscription.batches()[Symbol.asyncIterator](),
}

export function catchingUp({ open }: World): void {
  /** A subscriber that has read event 1. */
  async function reader(busOptions?: OpenOptions, options?: SubscribeOptions) {
    const reports = new Reports()
    const { bus } = await open({ onDiagnostic: reports.onDiagnostic, ...busOptions })
    const subscription = bus.subscribe({ warnings: false, ...options })
    await publish(bus, 1)
    await read(subscription, 1)
    return { bus, subscription, reports }
  }

  describe('a subscriber that has begun to read', () => {
    it.each(Object.keys(FIRST_READS))('by %s gets all of a burst that overflows its queue', async (way) => {
      const { bus } = await open()
      const subscription = bus.subscribe({ warnings: false })
      await publish(bus, 1)
      await FIRST_READS[way]?.(subscription)
      const ids = range(subscription.lastDeliveredId + 1, 601)
      await publishMany(bus, 600)
      expect(await read(subscription, ids.length)).toEqual(ids)
      expect(await beforeNext(bus, subscription)).toEqual([])
    })

    it('gets with a batch the first events that did not fit', async () => {
      const { bus, subscription } = await reader({}, { maxQueued: 10, onEvicted: 'resume' })
      await publish(bus, 20)
      const { value } = await subscription.batches().next()
      expect(value?.map(({ id }) => id)).toEqual(range(2, 21))
    })

    it('asks its filter once about the event that did not fit, if it is closed during its replay', async () => {
      const { bus } = await open()
      await publish(bus, 3)
      const seen = new Set<number>()
      const filter = ({ id }: { id: number }) => !seen.has(id) && !!seen.add(id)
      const subscription = bus.subscribe({ lastEventId: 0, maxQueued: 5, onEvicted: 'resume', filter })
      await read(subscription, 1)
      await publish(bus, 10)
      await bus.end()
      expect((await rest(subscription)).filter((frame) => typeof frame === 'number')).toEqual(range(2, 13))
    })

    it('catches up again and again, with its filter, and to the end of the bus', async () => {
      const { bus, subscription } = await reader({}, { filter: ({ id }) => id % 2 === 1 })
      const frames: Notation[] = []
      for (let round = 0; round < 3; round++) {
        await publishMany(bus, 700)
        frames.push(...(await read(subscription, 270)))
      }
      await bus.end()
      const odd = range(2, 2101).filter((id) => id % 2 === 1)
      expect([...frames, ...(await rest(subscription))]).toEqual([...odd, DONE])
    })

    it('is evicted once the ring has passed it, without another read', async () => {
      const { bus, subscription, reports } = await reader({ ringSize: 300 })
      await publishMany(bus, 556)
      expect(subscription.closed).toBe(false)
      await publish(bus, 1)
      expect([subscription.closed, bus.subscriberCount]).toEqual([true, 0])
      expect(await rest(subscription)).toEqual([...range(2, 257), evictedAfter(257), DONE])
      await reports.first('client_evicted')
      expect(reports.types).toEqual(['client_evicted'])
    })

    it('is evicted at its queue on a bus without a ring', async () => {
      const { bus, subscription } = await reader({ ringSize: 0 })
      await publishMany(bus, 257)
      expect(subscription.closed).toBe(true)
      expect(await rest(subscription)).toEqual([...range(2, 257), evictedAfter(257), DONE])
    })

    describe.each([5, 256, 300])('and has read %d events of a burst', (count) => {
      it.each(['pushed out', 'trimmed', 'closed'])('never reads beyond those that are %s', async (loss) => {
        const { bus, subscription, reports } = await reader({ ringSize: 700 })
        await publishMany(bus, 650)
        const frames = await read(subscription, count)
        if (loss === 'trimmed') await bus.trim(500)
        if (loss === 'closed') await bus.close()
        else {
          await publishMany(bus, loss === 'trimmed' ? 10 : 1000)
          await bus.end()
        }
        frames.push(...(await rest(subscription)))
        const last = frames.filter((frame) => typeof frame === 'number').at(-1) as number
        const ending = loss === 'closed' && last === 651 ? [] : [evictedAfter(last)]
        expect(frames).toEqual([...range(2, last), ...ending, DONE])
        if (loss === 'trimmed') expect(last).toBeLessThan(500)
        expect(reports.types).not.toContain('state_resync_required')
      })
    })

    it.each<[string, OpenOptions, SubscribeOptions]>([
      ['maxQueued', {}, { maxQueued: 256 }],
      ['the maxQueued of its bus', { maxQueued: 256 }, {}],
      ['maxQueuedBytes', { maxRingBytes: 1e9 }, { maxQueuedBytes: 1e6 }],
      ['the maxQueuedBytes of its bus', { maxQueuedBytes: 1e6 }, {}],
      ["onEvicted: 'end'", {}, { onEvicted: 'end' }],
    ])('is evicted at its queue with %s', async (_, busOptions, options) => {
      const { bus, subscription } = await reader(busOptions, options)
      await publishMany(bus, 300)
      expect(bus.subscriberCount).toBe(0)
      expect(await rest(subscription)).toEqual([...range(2, 257), evictedAfter(257), DONE])
    })

    it("goes on after a gap with onEvicted: 'resume'", async () => {
      const { bus, subscription } = await reader({ ringSize: 10 }, { onEvicted: 'resume' })
      await publishMany(bus, 300)
      expect(await beforeNext(bus, subscription)).toEqual([
        ...range(2, 257),
        expect.objectContaining({ type: 'state_resync_required', lastDeliveredId: 257 }),
        ...range(293, 301),
      ])
    })
  })

  it('a subscriber that has never read is evicted at its queue', async () => {
    const { bus } = await open({ onDiagnostic() {} })
    const subscription = bus.subscribe({ warnings: false })
    await publishMany(bus, 300)
    expect(bus.subscriberCount).toBe(0)
    expect(await rest(subscription)).toEqual([...range(1, 256), evictedAfter(256), DONE])
  })
}
