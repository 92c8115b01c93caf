import { describe, expect, it, vi } from 'vitest'
import { hubOf, ownHubOf, reportOnce, reserveSlot } from '../../src/bus-internals/hub-of.ts'
import { type BusLike, EventBus, type EventBusOptions } from '../../src/index.ts'
import { hasSmallReplay } from '../../src/server/web/snapshot-source.ts'
import { publish } from '../support/bus/bus.ts'

/** An object that forwards to a bus has no hub, so adapters find it through a subscription. */
const wrap = (bus: EventBus) => ({ subscribe: bus.subscribe.bind(bus) }) as unknown as BusLike

describe.each([
  ['a bus', (bus: EventBus): BusLike => bus],
  ['a wrapper of a bus', wrap],
])('the members of the hub of %s', (_, adapt) => {
  function setUp(options: EventBusOptions = {}) {
    const onDiagnostic = vi.fn()
    const bus = new EventBus({ ...options, onDiagnostic })
    return { bus, onDiagnostic, hooks: hubOf(adapt(bus)) }
  }

  it('take no subscriber slot', () => {
    expect(setUp().bus.subscriberCount).toBe(0)
  })

  it('enforce maxSubscribers', () => {
    const { hooks, onDiagnostic } = setUp({ maxSubscribers: 2 })
    hooks.checkLimit(1)
    expect(() => hooks.checkLimit(2)).toThrow(expect.objectContaining({ code: 'subscriber_limit_exceeded' }))
    expect(onDiagnostic.mock.calls).toEqual([[{ type: 'subscriber_rejected', limit: 2 }]])
  })

  it.each([
    { ends: false, drain: true, hadEnded: false },
    { ends: true, drain: true, hadEnded: true },
    { ends: true, drain: false, hadEnded: false },
  ])('report a close once, and whether all events can be read: %o', ({ ends, drain, hadEnded }) => {
    const { bus, hooks } = setUp()
    const [onClose, removed] = [vi.fn(), vi.fn()]
    hooks.onClose(onClose)
    hooks.onClose(removed)()
    if (ends) bus.end()
    bus.close({ drain })
    bus.close()
    expect([onClose.mock.calls, removed.mock.calls]).toEqual([[[hadEnded]], []])
  })

  it('report the first and the last subscriber, and each event that has none', () => {
    const { bus, hooks } = setUp()
    const uses: boolean[] = []
    hooks.onUse((isSubscribed) => uses.push(isSubscribed))
    const subscriptions = [bus.subscribe(), bus.subscribe()]
    publish(bus, 1)
    for (const subscription of subscriptions) void subscription.return()
    expect(uses.splice(0)).toEqual([false, true, false])
    publish(bus, 1)
    hooks.onEvent(() => {})
    publish(bus, 1)
    expect(uses).toEqual([false, false])
  })

  it('pass each event to a listener before subscribers get it, until it is removed', () => {
    const { bus, hooks } = setUp()
    const subscription = bus.subscribe()
    const seen: unknown[] = []
    const remove = hooks.onEvent(({ id }) => seen.push({ id, queued: subscription.queued }))
    publish(bus, 1)
    remove()
    publish(bus, 1)
    expect(seen).toEqual([{ id: 1, queued: 0 }])
  })

  it('pass diagnostics to onDiagnostic', () => {
    const { hooks, onDiagnostic } = setUp()
    hooks.report({ type: 'callback_error', error: 'oops' })
    expect(onDiagnostic.mock.calls).toEqual([[{ type: 'callback_error', error: 'oops' }]])
  })

  it("share an event's encoding cache with the bus", () => {
    const { bus, hooks } = setUp()
    const event = bus.publish({ type: 'a', data: 1 })
    expect(hooks.cacheOf(event as never)).toBe(hubOf(bus).cacheOf(event as never))
  })
})

it('a reserved slot counts as a subscriber, and is never evicted', () => {
  const bus = new EventBus()
  const slot = reserveSlot(bus, { maxQueued: 1 })
  publish(bus, 5)
  expect([bus.subscriberCount, slot.queued]).toEqual([1, 0])
})

describe('a replay is small', () => {
  it('if its events are retained and their JSON fits', () => {
    const bus = new EventBus({ ringSize: 2 })
    const [, bytes = 0] = [1, 2, 3].map((data) => JSON.stringify(bus.publish({ type: 'a', data })).length)
    const isSmall = (afterId: number, maxBytes: number) => hasSmallReplay(bus, afterId, maxBytes)
    expect([isSmall(1, 2 * bytes), isSmall(1, 2 * bytes - 1)]).toEqual([true, false])
    expect([0, 1, 2, 3, 4].map((afterId) => isSmall(afterId, Infinity))).toEqual([
      false,
      true,
      true,
      true,
      false,
    ])
  })

  it('only if every event has JSON', () => {
    const bus = new EventBus()
    bus.publish({ type: 'a', data: 1n })
    expect(hasSmallReplay(bus, 0, Infinity)).toBe(false)
  })
})

it('an error object is reported once to each bus, and any other value each time', () => {
  const onDiagnostic = vi.fn()
  const [first, second] = [new EventBus({ onDiagnostic }), new EventBus({ onDiagnostic })]
  const error = new Error('oops')
  for (const thrown of [error, error, null, null, 'text']) reportOnce(first, thrown)
  reportOnce(second, error)
  expect(onDiagnostic.mock.calls.map(([{ error }]) => error)).toEqual([error, null, null, 'text', error])
})

it('a passive listener gets each event, and neither counts as a reader nor hides one', () => {
  const bus = new EventBus()
  const hooks = ownHubOf(bus)
  const seen: unknown[] = []
  const removePassive = hooks.onEvent(({ id }) => seen.push(id), 'passive')
  publish(bus, 2)
  expect([seen, hooks.hasReaders]).toEqual([[1, 2], false])
  const removeReader = hooks.onEvent(() => {})
  expect(hooks.hasReaders).toBe(true)
  removeReader()
  expect(hooks.hasReaders).toBe(false)
  removePassive()
  removePassive()
  expect(hooks.hasReaders).toBe(false)
  hooks.onEvent(() => {})
  expect(hooks.hasReaders).toBe(true)
})

it('a wrapper gives no access to the retained events, which it may hide', () => {
  expect(hubOf(wrap(new EventBus())).store).toBeUndefined()
})

it('a subscription that no bus of this package made is refused', () => {
  const bus = { subscribe: () => ({}) } as unknown as BusLike
  expect(() => hubOf(bus)).toThrow(expect.objectContaining({ code: 'invalid_argument' }))
})

it('a wrapper that replaces the signal keeps no subscriber for a lookup of its hub', () => {
  const bus = new EventBus()
  hubOf({ subscribe: () => bus.subscribe() } as unknown as BusLike)
  expect(bus.subscriberCount).toBe(0)
})
