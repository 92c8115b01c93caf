import { describe, expect, it, vi } from 'vitest'
import type { BoundedAsyncQueue, EventBus, Subscription } from '../../src/index.ts'
import { abortListeners, busWith, publish } from '../support/bus/bus.ts'
import { complete, DONE } from '../support/bus/frames.ts'
import { framesOf, settled, take } from '../support/bus/reading.ts'

interface Scene {
  bus: EventBus
  subscription: Subscription
  controller: AbortController
}

describe('before the call returns', () => {
  const calls: [string, (scene: Scene) => unknown][] = [
    ['return()', ({ subscription }) => subscription.return()],
    [
      'close(), as of any queue',
      ({ subscription }) => (subscription as unknown as BoundedAsyncQueue<unknown>).close(),
    ],
    ['throw()', ({ subscription }) => subscription.throw('over').catch(() => {})],
    ['dispose', ({ subscription }) => subscription[Symbol.asyncDispose]()],
    ['abort', ({ controller }) => controller.abort()],
    ['the publish that evicts', ({ bus }) => publish(bus, 3)],
    ['bus.end()', ({ bus }) => bus.end()],
    ['bus.close()', ({ bus }) => bus.close()],
    ['bus.close({ drain: false })', ({ bus }) => bus.close({ drain: false })],
  ]

  it.each(calls)(
    '%s has closed the subscription, and freed its slot and its abort listener',
    (_call, end) => {
      const bus = busWith(0)
      const controller = new AbortController()
      const subscription = bus.subscribe({ signal: controller.signal, maxQueued: 2 })
      void end({ bus, subscription, controller })
      expect([subscription.closed, abortListeners(controller.signal)]).toEqual([true, 0])
      expect([bus.subscriberCount, bus.stats().subscribers]).toEqual([0, []])
    },
  )
})

describe('abort', () => {
  it('resolves a pending next() as done at once, also several, and a pending batch', async () => {
    const bus = busWith(0)
    const controller = new AbortController()
    const subscription = bus.subscribe({ signal: controller.signal })
    const pending = [subscription.next(), subscription.next(), subscription.batches().next()]
    let settledCount = 0
    for (const promise of pending) void promise.then(() => settledCount++)
    controller.abort()
    await undefined
    await undefined
    expect(settledCount).toBe(3)
    for (const promise of pending) expect(await promise).toEqual({ value: undefined, done: true })
  })
})

describe('bus.close()', () => {
  it('ends a waiting reader at once', async () => {
    const bus = busWith(0)
    const next = bus.subscribe().next()
    bus.close()
    expect(await settled(next)).toEqual({ value: { value: undefined, done: true } })
  })

  it('calls back a reader that ends the subscription itself, once', () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    let ends = 0
    subscription.receive(
      () => {
        ends++
        void subscription.return()
      },
      () => {},
    )
    bus.close()
    expect(ends).toBe(1)
  })
})

describe('a read with receive()', () => {
  it('is answered once where an abort has dropped what an ended bus had left', () => {
    const bus = busWith(0)
    const controller = new AbortController()
    const subscription = bus.subscribe({ signal: controller.signal })
    publish(bus, 1)
    bus.end()
    controller.abort()
    const answers: unknown[] = []
    subscription.receive(
      ({ done }) => answers.push(done),
      () => {},
    )
    expect(answers).toEqual([true])
  })
})

describe('bus.end()', () => {
  it('ends a waiting reader at once', async () => {
    const bus = busWith(0)
    const next = bus.subscribe().next()
    bus.end()
    expect(await settled(next)).toEqual({ value: { value: undefined, done: true } })
  })

  it('twice, and then close(), takes nothing from a replay that was not read', async () => {
    const bus = busWith(1)
    const subscription = bus.subscribe({ lastEventId: 0 })
    bus.end()
    bus.end()
    bus.close()
    bus.end()
    expect(await framesOf(subscription)).toEqual([1, complete(1, 1), DONE])
  })
})

describe('return(value)', () => {
  it('settles at once with that value though next() is pending', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    const next = subscription.next()
    const returned = await settled(subscription.return('bye'))
    expect(returned).toEqual({ value: { value: 'bye', done: true } })
    expect(await settled(next)).toEqual({ value: { value: undefined, done: true } })
  })

  it('settles at once where next() was never called', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    expect(await settled(subscription.return('bye'))).toEqual({ value: { value: 'bye', done: true } })
    expect(bus.subscriberCount).toBe(0)
  })
})

describe('a subscription is no async generator', () => {
  it('return() does not queue after a pending next()', async () => {
    const subscription = busWith(0).subscribe()
    void subscription.next()
    void subscription.next()
    expect(await settled(subscription.return())).toBeDefined()
  })

  it('its batches() neither', async () => {
    const batches = busWith(0).subscribe().batches()
    const next = batches.next()
    expect(await settled(batches.return?.() ?? Promise.reject())).toBeDefined()
    expect(await settled(next)).toEqual({ value: { value: undefined, done: true } })
  })
})

describe('using', () => {
  it.runIf(typeof Symbol.dispose === 'symbol')('a bus is disposable: close({ drain: false })', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe()
    publish(bus, 1)
    bus[Symbol.dispose]()
    expect(bus.closed).toBe(true)
    expect(await framesOf(subscription)).toEqual([DONE])
  })
})

it.each(['end', 'close'] as const)('publish does not look at its input after %s()', (way) => {
  const bus = busWith(0)
  const get = vi.fn(() => 'a')
  const input = Object.defineProperty({ type: '' }, 'type', { get })
  bus[way]()
  expect([bus.publish(input), bus.publishEphemeral(input)]).toEqual([undefined, undefined])
  expect(get).not.toHaveBeenCalled()
})

it.each(['end', 'close'] as const)(
  'close({ drain: false }) discards what %s() has left to read',
  async (way) => {
    const bus = busWith(2)
    const subscriptions = [bus.subscribe(), bus.subscribe({ lastEventId: 0 })]
    publish(bus, 2)
    bus[way]()
    bus.close({ drain: false })
    bus.close()
    for (const subscription of subscriptions) expect(await framesOf(subscription)).toEqual([DONE])
  },
)

it.each([0, 1, 3, 5])('a subscription that returns after %d frames stays at its position', async (count) => {
  const bus = busWith(2)
  const subscription = bus.subscribe({ lastEventId: 0 })
  publish(bus, 3)
  await take(subscription, count)
  const { lastDeliveredId } = subscription
  await subscription.return()
  publish(bus, 1)
  expect(subscription.position).toBe(lastDeliveredId)
})
