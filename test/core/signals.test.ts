import { describe, expect, it, vi } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { abortListeners, publish } from '../support/bus/bus.ts'
import { DONE } from '../support/bus/frames.ts'
import { framesOf } from '../support/bus/reading.ts'

describe('one signal for many subscribers', () => {
  it('has one listener, ends them all, and is then left alone', async () => {
    const bus = new EventBus()
    const controller = new AbortController()
    const { signal } = controller
    const subscriptions = Array.from({ length: 30 }, () => bus.subscribe({ signal }))
    expect(abortListeners(signal)).toBe(1)
    publish(bus, 1)
    controller.abort()
    expect([bus.subscriberCount, abortListeners(signal)]).toEqual([0, 0])
    for (const subscription of subscriptions) expect(await framesOf(subscription)).toEqual([DONE])
  })

  it('keeps its listener until the last of them has left', () => {
    const bus = new EventBus()
    const { signal } = new AbortController()
    const [first, second] = [bus.subscribe({ signal }), bus.subscribe({ signal })]
    void first.return()
    expect(abortListeners(signal)).toBe(1)
    void second.return()
    expect(abortListeners(signal)).toBe(0)
    void bus.subscribe({ signal })
    expect(abortListeners(signal)).toBe(1)
  })

  it('ends also those that another of them closes on the way', () => {
    const bus = new EventBus()
    const controller = new AbortController()
    const { signal } = controller
    const [first, second] = [bus.subscribe({ signal }), bus.subscribe({ signal })]
    const subscriptions = [first, second, bus.subscribe({ signal })]
    const closeSecond = vi.fn(() => void second.return())
    first.receive(closeSecond, () => {})
    controller.abort()
    expect(subscriptions.map((one) => one.closed)).toEqual([true, true, true])
    expect(closeSecond).toHaveBeenCalledTimes(1)
    expect([bus.subscriberCount, abortListeners(signal)]).toEqual([0, 0])
  })
})
