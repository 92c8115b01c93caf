import type { BusLike, SubscribeOptions, Subscription } from '../core/bus-like.ts'

/** The methods of a subscription that concern its bus, and not its events. */
export type BusHooks = Pick<
  Subscription,
  'onBusClose' | 'onBusUse' | 'onBusEvent' | 'report' | 'checkSubscriberLimit'
>

/**
 * Lets an adapter hear that a bus closes, is in use or has an event, and report to the bus's owner. `BusLike` has no members
 * for that, but every subscription has, also one that has ended from the start: it takes no slot.
 */
export function hooksOf(bus: BusLike): BusHooks {
  return bus.subscribe({ signal: AbortSignal.abort() })
}

/** The bus to which each error was reported last. */
const reportedTo = /* @__PURE__ */ new WeakMap<object, BusLike>()

/** Reports an error of a user's code, once however many clients it concerns: a projection has the same one for all of them. */
export function reportOnce(bus: BusLike, error: unknown): void {
  if (typeof error === 'object' && error !== null) {
    if (reportedTo.get(error) === bus) return
    reportedTo.set(error, bus)
  }
  hooksOf(bus).report({ type: 'callback_error', error })
}

/** Throws what `bus.subscribe` throws for bad options, and registers nobody. */
export function checkAgainst(bus: BusLike, options: SubscribeOptions): void {
  void bus.subscribe({ ...options, signal: AbortSignal.abort() })
}
