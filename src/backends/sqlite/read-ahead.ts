/* The rest of the row that a replay is reading. The row cache may drop that row, so these events need a limit of their own. */

import type { BusEvent } from '../../core/api/event.ts'
import { weightOf } from '../../core/payload/encoding-cache.ts'

/** Estimated memory, for all replays of a process together. */
const MAX_WEIGHT = 32 * 2 ** 20

/** Oldest first. */
const all = /* @__PURE__ */ new Set<ReadAhead>()
let totalWeight = 0

export class ReadAhead {
  #events: BusEvent[] = []
  #weight = 0

  /** Keeps the first of these consecutive events, and as many more as its share of the limit allows. */
  constructor(events: readonly BusEvent[]) {
    // With whole rows, a crowd would push each other's out, and parse a row for every event.
    const share = MAX_WEIGHT / 2 / (all.size + 1)
    for (const event of events) {
      const weight = this.#weight + weightOf(event)
      if (weight > share && this.#events.length > 0) break
      this.#events.push(event)
      this.#weight = weight
    }
    totalWeight += this.#weight
    for (const oldest of all) {
      if (totalWeight <= MAX_WEIGHT) break
      oldest.release()
    }
    all.add(this)
  }

  /** Undefined if the event has to be read again. */
  take(id: number): BusEvent | undefined {
    const events = this.#events
    return events[0] && events[id - events[0].id]
  }

  release(): void {
    if (all.delete(this)) totalWeight -= this.#weight
    this.#events = []
  }
}
