/*
 * In a crowd, most readers queue the same events and read them together. So those without a filter share one array of them, and the
 * fan-out skips these readers for as long as they do. A reader leaves before it needs to see events one by one.
 */

import type { BusEvent } from '../api/event.ts'
import { weightOf } from '../payload/encoding-cache.ts'

/** A reader joins only if this many events reach none of its levels. */
export const MAX_RUN_EVENTS = 128
/** A stalled reader keeps the events of its run alive, including those that it has read. */
const MAX_RUN_WEIGHT = 2 ** 18
const ALL = 255

export class SharedRun {
  /** Consecutive events. Only `add` writes to it. Empty once the last reader has left. */
  events: BusEvent[] = []
  /** For each reader's place in the fan-out, how many of the events it has got from here. */
  readonly taken: Uint8Array
  #weight = 0
  #readers = 0

  constructor(places: number) {
    this.taken = new Uint8Array(places)
  }

  get takesMore(): boolean {
    return this.#readers > 0 && this.events.length < MAX_RUN_EVENTS && this.#weight < MAX_RUN_WEIGHT
  }

  /** Returns the number of events. */
  add(event: BusEvent): number {
    this.#weight += weightOf(event)
    return this.events.push(event)
  }

  join(place: number): void {
    this.#readers++
    this.taken[place] = ALL
  }

  leave(place: number): void {
    this.taken[place] = this.events.length
    if (--this.#readers === 0) this.events = []
  }
}
