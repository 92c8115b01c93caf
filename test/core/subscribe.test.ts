import { describe, expect, it, vi } from 'vitest'
import { EventBus, SubscriberLimitExceededError } from '../../src/index.ts'
import { abortListeners, busWith, publish } from '../support/bus/bus.ts'
import { framesOf } from '../support/bus/reading.ts'

describe('subscribe', () => {
  it('takes an explicit undefined for an option left out', async () => {
    const bus = busWith(5)
    const subscription = bus.subscribe({
      lastEventId: undefined,
      epoch: undefined,
      from: undefined,
      signal: undefined,
      maxQueued: undefined,
      maxQueuedBytes: undefined,
      filter: undefined,
      warnings: undefined,
    })
    expect(bus.stats().subscribers).toMatchObject([{ maxQueued: 256 }])
    publish(bus, 1)
    expect(await framesOf(subscription)).toEqual([6])
  })

  it('can be iterated with for await', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    publish(bus, 3)
    bus.end()
    const ids: unknown[] = []
    for await (const frame of subscription) ids.push(frame.id)
    expect(ids).toEqual([1, 2, 3])
  })

  it('is its own iterator', () => {
    const subscription = busWith(0).subscribe()
    expect(subscription[Symbol.asyncIterator]()).toBe(subscription)
  })

  it('with an aborted signal leaves no listener on it, and is given nothing', () => {
    const bus = busWith(3)
    const signal = AbortSignal.abort()
    for (const options of [{}, { lastEventId: 0 }, { from: 'earliest' as const }]) {
      const subscription = bus.subscribe({ ...options, signal })
      publish(bus, 1)
      expect([subscription.queued, abortListeners(signal)]).toEqual([0, 0])
    }
  })

  it('with an aborted signal takes no slot, also where none is left', () => {
    const bus = busWith(0, { maxSubscribers: 1 })
    bus.subscribe()
    expect(bus.subscribe({ signal: AbortSignal.abort() }).closed).toBe(true)
  })
})

describe('maxSubscribers', () => {
  it('is 4096 by default, and Infinity is none', () => {
    const bus = new EventBus()
    for (let i = 0; i < 4096; i++) bus.subscribe()
    expect(() => bus.subscribe()).toThrow(SubscriberLimitExceededError)
    expect(() => bus.subscribe()).toThrow(expect.objectContaining({ limit: 4096 }))
    const open = new EventBus({ maxSubscribers: Infinity })
    for (let i = 0; i < 5000; i++) open.subscribe()
    expect(open.subscriberCount).toBe(5000)
  })
})

describe('filter', () => {
  it('is asked for events that a waiting reader would take', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe({ filter: (event) => event.id === 3 })
    const next = subscription.next()
    publish(bus, 3)
    expect((await next).value?.id).toBe(3)
  })

  it('is never asked about a control frame', async () => {
    const bus = busWith(3, { ringSize: 1 })
    const filter = vi.fn((_event: { id?: number }) => true)
    const subscription = bus.subscribe({ lastEventId: 0, maxQueued: 1, filter })
    publish(bus, 2)
    await framesOf(subscription)
    expect(filter.mock.calls.map(([event]) => event.id)).toEqual([4, 5, 3])
  })

  it('sees the frozen event that the subscriber will get', async () => {
    const bus = busWith(0)
    const seen: unknown[] = []
    const subscription = bus.subscribe({
      filter: (event) => {
        seen.push(event)
        return true
      },
    })
    publish(bus, 1)
    expect((await subscription.next()).value).toBe(seen[0])
    expect(Object.isFrozen(seen[0])).toBe(true)
  })
})

describe('a new subscription', () => {
  it.each([0, 1, 5])('is at the last event of a bus that has %d', (count) => {
    const { position, lastDeliveredId } = busWith(count).subscribe()
    expect([position, lastDeliveredId]).toEqual([count, count])
  })

  it.each([{}, { from: 'earliest' as const }])('ignores an epoch without a cursor: %o', (options) => {
    const bus = busWith(1)
    expect(bus.subscribe({ ...options, epoch: 'other' }).epoch).toBe(bus.epoch)
  })

  it('has a label in the stats only if it was given one, and no bytes on a bus that does not measure', () => {
    const bus = busWith(0)
    for (const options of [{}, { label: 'audit' }]) bus.subscribe(options)
    const reading = bus.subscribe()
    publish(bus, 3)
    reading.tryNext()
    const figures = { queued: 3, queuedBytes: 0, maxQueued: 256, lastDeliveredId: 0, replaying: false }
    expect(bus.stats().subscribers).toStrictEqual([
      figures,
      { ...figures, label: 'audit' },
      { ...figures, queued: 2, lastDeliveredId: 1 },
    ])
  })
})
