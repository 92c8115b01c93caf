/*
 * An index lets a bus look up the subscribers of an event instead of asking the filter of each. Filters of one kind bring
 * it along; the bus does not know whether it goes by patterns, by keys or by something else.
 */

import type { BusEvent } from './event.ts'

/**
 * A predicate for the `filter` option of `subscribe`: it returns true for the events to deliver. Its properties are
 * internal. For an indexed filter, use `matchEvents` from `resumable-bus/router`.
 */
export interface Filter {
  (event: BusEvent): boolean
  /**
   * Creates an index, which all filters with the same function share on one bus. Live events reach the subscriber only
   * if the index finds it; a replay calls the filter itself.
   *
   * @internal Use `matchEvents` for an indexed filter.
   */
  readonly busIndex?: () => FilterIndex
  /**
   * Called instead of the filter for an event that the index found; `true` accepts them all.
   *
   * @internal Use `matchEvents`, or a plain filter function.
   */
  readonly onFound?: true | ((event: BusEvent) => boolean)
}

/** Finds the subscribers of an event without calling each filter. Its methods must not throw. */
export interface FilterIndex {
  /** Called when a subscriber with this filter joins the bus. */
  add(subscriber: unknown, filter: Filter): void
  /** Called once when that subscriber leaves. */
  delete(subscriber: unknown, filter: Filter): void
  /** Returns each subscriber that receives the event, once. The array must not change afterwards. */
  find(event: BusEvent): readonly unknown[]
}
