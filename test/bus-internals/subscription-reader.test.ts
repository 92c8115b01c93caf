import { describe, expect, it, vi } from 'vitest'
import { SubscriptionReader } from '../../src/bus-internals/subscription-reader.ts'
import { EventBus, type Frame, type Subscription } from '../../src/index.ts'
import { publish } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'

function reading(options: Parameters<EventBus['subscribe']>[0] = {}) {
  const bus = new EventBus()
  const onReady = vi.fn()
  const reader = new SubscriptionReader(bus.subscribe(options), onReady)
  const rest = () => {
    const ids: unknown[] = []
    for (let frame = reader.next(); frame; frame = reader.next()) ids.push(frame.id)
    return ids
  }
  return { bus, onReady, reader, rest }
}

describe('a subscription reader', () => {
  it('takes what is there, and is called back once when there is more', () => {
    const { bus, onReady, reader, rest } = reading()
    publish(bus, 2)
    expect(rest()).toEqual([1, 2])
    expect(reader.next()).toBeUndefined()
    expect(onReady).not.toHaveBeenCalled()
    publish(bus, 3)
    expect(onReady).toHaveBeenCalledTimes(1)
    expect(rest()).toEqual([3, 4, 5])
    expect(reader.hasEnded).toBe(false)
  })

  it('counts what it has not taken in the queue of the subscription', () => {
    const { bus, reader } = reading()
    expect(reader.next()).toBeUndefined()
    publish(bus, 4)
    expect(reader.subscription.queued).toBe(3)
  })

  it('has a position before an event that has arrived but was not taken', () => {
    const { bus, reader } = reading()
    publish(bus, 1)
    expect([reader.next()?.id, reader.next(), reader.position]).toEqual([1, undefined, 1])
    publish(bus, 1)
    expect([reader.subscription.position, reader.position]).toEqual([2, 1])
    expect([reader.next()?.id, reader.position]).toEqual([2, 2])
  })

  it('has a position before a gap that has arrived but was not taken', () => {
    const gap = { v: 1, type: 'state_resync_required', data: { lastDeliveredId: 3 } }
    const afterGap = {
      position: 9,
      tryNext: () => undefined,
      receive: (resolve: (result: unknown) => void) => resolve({ value: gap, done: false }),
    } as unknown as Subscription<Frame>
    const reader = new SubscriptionReader(afterGap, () => {})
    expect([reader.next(), reader.position]).toEqual([undefined, 3])
    expect([reader.next(), reader.position]).toEqual([gap, 9])
  })

  it('is called back at the end, after everything that was left', () => {
    const { bus, onReady, reader, rest } = reading()
    publish(bus, 2)
    bus.end()
    expect(rest()).toEqual([1, 2])
    expect([reader.hasEnded, onReady.mock.calls.length]).toEqual([true, 1])
    expect(reader.next()).toBeUndefined()
    expect(onReady).toHaveBeenCalledTimes(1)
  })

  it("never sees a full queue with onEvicted: 'resume'", () => {
    const { bus, rest } = reading({ maxQueued: 4, onEvicted: 'resume', warnings: false })
    publish(bus, 50)
    expect(rest()).toEqual(range(1, 50))
  })

  it('ends with the error of a subscription that fails', () => {
    const error = new Error('the backend is away')
    const failing = {
      tryNext: () => undefined,
      receive: (_resolve: unknown, reject: (error: unknown) => void) => reject(error),
    } as unknown as Subscription<Frame>
    const onReady = vi.fn()
    const reader = new SubscriptionReader(failing, onReady)
    expect(reader.next()).toBeUndefined()
    expect([reader.hasEnded, reader.error, onReady.mock.calls.length]).toEqual([true, error, 1])
  })

  it('drops with close() what was not taken, and frees the slot', () => {
    const { bus, reader } = reading()
    reader.next()
    publish(bus, 2)
    reader.close()
    expect([reader.next(), reader.hasEnded, bus.subscriberCount]).toEqual([undefined, true, 0])
  })
})
