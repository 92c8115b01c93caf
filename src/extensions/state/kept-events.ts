/* The live events that arrive while a projection is starting. A burst may push them out of the log before the state is there. */

import type { BusEvent } from '../../core/api/event.ts'
import { sizeOf } from '../../core/payload/encoding-cache.ts'

/** Bytes of JSON, for all projections of a process together. */
const MAX_KEPT_BYTES = 32 * 2 ** 20
/** Added for each event, since a small one takes far more memory than its JSON. */
const EVENT_OVERHEAD = 200

let totalBytes = 0

export class KeptEvents {
  /** An event has arrived since the last `clear`, whether or not it was kept. */
  hasSeenEvents = false
  /** In the order of their IDs, with holes where the budget was full. Those before `#first` were dropped. */
  #events: ({ readonly event: BusEvent; readonly bytes: number } | undefined)[] = []
  #first = 0

  /** Beyond the budget, the older events stay: the log drops those first, and may still have the newer ones. */
  add(event: BusEvent): void {
    this.hasSeenEvents = true
    // Recorded, since an event from another copy of the package does not cache its size.
    const bytes = sizeOf(event) + EVENT_OVERHEAD
    if (totalBytes + bytes > MAX_KEPT_BYTES) return
    totalBytes += bytes
    this.#events.push({ event, bytes })
  }

  /** Drops the events up to an ID, and returns the oldest that is left. */
  skipTo(id: number): BusEvent | undefined {
    for (; ; this.#first++) {
      const kept = this.#events[this.#first]
      if (!kept || kept.event.id > id) return kept?.event
      totalBytes -= kept.bytes
      this.#events[this.#first] = undefined
    }
  }

  clear(): void {
    this.skipTo(Infinity)
    this.hasSeenEvents = false
  }
}
