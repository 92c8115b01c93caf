/* The live events that arrive while a projection is starting. A burst may push them out of the log before the state is there. */

import { sizeOf } from '../../core/encoding-cache.ts'
import type { BusEvent } from '../../core/event.ts'

/** Bytes of JSON, for all projections of a process together. */
const MAX_KEPT_BYTES = 32 * 2 ** 20
/** Added for each event, since a small one takes far more memory than its JSON. */
const EVENT_OVERHEAD = 200

let totalBytes = 0

export class KeptEvents {
  /** An event has arrived since the last `clear`, whether or not it was kept. */
  hasSeenEvents = false
  /** In the order of their IDs, with holes where the budget was full. */
  #events: BusEvent[] = []
  /** The events before this index are in the state. */
  #index = 0
  #bytes = 0

  /** Beyond the budget, the older events stay: the log drops those first, and may still have the newer ones. */
  add(event: BusEvent): void {
    this.hasSeenEvents = true
    const bytes = sizeOf(event) + EVENT_OVERHEAD
    if (totalBytes + bytes > MAX_KEPT_BYTES) return
    totalBytes += bytes
    this.#bytes += bytes
    this.#events.push(event)
  }

  /** The oldest kept event after an ID. */
  firstAfter(id: number): BusEvent | undefined {
    // `load` may return a state that is older than one that was tried before.
    if ((this.#events[this.#index - 1]?.id ?? 0) > id) this.#index = 0
    while ((this.#events[this.#index]?.id ?? Infinity) <= id) this.#index++
    return this.#events[this.#index]
  }

  clear(): void {
    totalBytes -= this.#bytes
    this.#events = []
    this.#index = this.#bytes = 0
    this.hasSeenEvents = false
  }
}
