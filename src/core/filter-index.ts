/*
 * An index lets a bus look up the subscribers of an event instead of asking the filter of each. Filters of one kind bring
 * it along; the bus does not know whether it goes by patterns, by keys or by something else.
 */

import type { BusEvent } from './event.ts'

/**
 * A filter that may carry an index. Live events reach its subscriber only where the index finds it; all others count as
 * filtered. A replay asks the filter itself. Wrapped into another function, it is a filter without an index.
 */
export interface Filter {
  (event: BusEvent): boolean
  /** Makes an index. On each bus, filters that carry the same function share one. */
  readonly busIndex?: () => FilterIndex
  /** Asked instead of the filter about an event for which the index found the subscriber; `true` passes all of them. */
  readonly onFound?: true | ((event: BusEvent) => boolean)
  /** Called with an event that does not fit into the queue. The event then counts as filtered, and nobody is evicted. */
  readonly onFull?: (event: BusEvent) => void
}

/** Finds subscribers by their filters. None of these may throw. */
export interface FilterIndex {
  add(subscriber: unknown, filter: Filter): void
  delete(subscriber: unknown, filter: Filter): void
  /** Each subscriber that gets the event, once. A list that was returned before must not change. */
  find(event: BusEvent): readonly unknown[]
}
