/*
 * Lets the streams of a busy bus leave a few events in their queues while they wait to write. Reading them together takes a fraction of
 * the time that waking every stream for every event does.
 *
 * This sees each event before the subscriptions do, and makes the streams read before a queue could reach its warning level.
 */

import type { BusHub } from '../../../bus-internals/hub-of.ts'
import { hasRoomFor } from '../../../bus-internals/queued-events.ts'
import type { Subscription } from '../../../core/api/bus-like.ts'
import type { BusEvent, Frame } from '../../../core/api/event.ts'
import { sizeOf } from '../../../core/payload/encoding-cache.ts'
import { runSoon } from '../../../util/run-soon.ts'

const MAX_EVENTS = 128
const MAX_BYTES = 32_768

export class DeferredReads {
  /** The first event of the current synchronous burst. Without load, no stream would have read it yet either. */
  firstFreshId = Infinity
  readonly #hub: BusHub
  readonly #readAll: () => void
  #stopCounting: (() => void) | undefined
  /** Since the streams last had to read. */
  #events = 0
  #bytes = 0
  #wasAsked = false

  /** `readAll` makes every stream read what it has deferred. */
  constructor(hub: BusHub, readAll: () => void) {
    this.#hub = hub
    this.#readAll = readAll
  }

  /** Whether the event that is being delivered, and the following ones, may stay unread. */
  allows(subscription: Subscription): boolean {
    if (!hasRoomFor(subscription, MAX_EVENTS, MAX_BYTES)) return false
    this.#wasAsked = true
    this.#stopCounting ??= this.#hub.onEvent((frame) => this.#count(frame))
    return this.#events > 0 && this.#bytes <= MAX_BYTES
  }

  stop(): void {
    this.#stopCounting?.()
    this.#stopCounting = undefined
    this.#events = this.#bytes = 0
  }

  #count(frame: Frame): void {
    if (this.firstFreshId === Infinity && frame.id !== undefined) {
      this.firstFreshId = frame.id
      runSoon(() => (this.firstFreshId = Infinity))
    }
    // This also caches the JSON, so a publisher that changes its object afterwards is not affected by the wait.
    const bytes = sizeOf(frame as BusEvent, this.#hub.cacheOf(frame))
    this.#bytes += bytes
    if (++this.#events <= MAX_EVENTS && this.#bytes <= MAX_BYTES) return
    this.#events = 1
    this.#bytes = bytes
    if (!this.#wasAsked) this.stop()
    this.#wasAsked = false
    this.#readAll()
  }
}
