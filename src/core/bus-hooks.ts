/* What adapters need from a bus beyond its public API. */

import type { BackendDiagnostic, Diagnostic } from './diagnostics.ts'
import type { EncodingCache } from './encoding-cache.ts'
import type { BusEvent, Frame, StateResyncRequired } from './event.ts'
import type { EventRing, RingBudget } from './ring.ts'

/** Tells whether a bus has been without its backend for so long that its readers must not be taken as up to date. */
export interface Outage {
  readonly isProlonged: boolean
  /** Calls back when an outage becomes prolonged, and periodically while it lasts. Returns a function that removes the listener. */
  onProlonged(listener: () => void): () => void
}

export interface BusHooks {
  /**
   * Calls back when the bus closes. `hadEnded` means that it ended first, so reading to the end yields all its events.
   * Returns a function that removes the callback.
   */
  onClose(callback: (hadEnded: boolean) => void): () => void
  /**
   * Reports whether the bus has subscribers: immediately, when the first one joins, when the last one leaves, and for each
   * event published without subscribers.
   */
  onUse(callback: (isSubscribed: boolean) => void): void
  /**
   * Calls back with each event before subscribers receive it, and with a resync frame if the bus loses events. The callback
   * must not throw. Returns a function that removes it.
   */
  onEvent(callback: (frame: BusEvent | StateResyncRequired) => void): () => void
  /** Passes a diagnostic to the bus's `onDiagnostic`. Without one it is printed, unless another handler has received it. */
  report(diagnostic: Diagnostic, isHandled?: boolean): void
  /** Tells the bus its name in a registry, and passes its diagnostics to the registry's handler too. Missing on a wrapper. */
  register?(
    name: string,
    onDiagnostic: ((diagnostic: Diagnostic | BackendDiagnostic) => unknown) | undefined,
  ): void
  /** The bus's option, or `Infinity`. Missing on a wrapper. */
  readonly maxAgeMs?: number
  /** The events in memory. Missing on a wrapper. */
  readonly ring?: EventRing
  /** On a shared log, whose ring has only the newest events: those with `afterId < id <= toId` that can be read. */
  readonly readRange?: ((afterId: number, toId: number) => Promise<BusEvent[]>) | undefined
  /** Reports and throws as `subscribe` does if `count` has reached `maxSubscribers`. */
  checkLimit(count: number): void
  /** Delivers events that a bus holds back until the end of the event loop turn. */
  flush(): void
  /** A frame's encoding cache. Only the bundle that created the frame can read its private field. */
  cacheOf(frame: Frame): EncodingCache
  /** Counts the events in memory toward a budget, unless they count toward one already. Missing on a wrapper. */
  joinBudget?(budget: RingBudget): void
  /** Whether the bus stopped following its log while it was idle, and has yet to catch up. */
  isStale?: (() => boolean) | undefined
  /** Only on a shared log. */
  readonly outage?: Outage | undefined
  /** Whether all events after this id are in memory, have JSON, and take at most `maxBytes` of it. Missing on a wrapper. */
  hasSmallReplay?(afterId: number, maxBytes: number): boolean
}

/** In the global registry, so that a bus and an adapter may come from different bundles. */
export const HOOKS: unique symbol = /* @__PURE__ */ Symbol.for('resumable-bus.hooks')

/** Not a class member, which would put internal types into the public declarations. */
export function attachHooks(bus: object, hooks: BusHooks): void {
  Object.defineProperty(bus, HOOKS, { value: hooks, configurable: true })
}
