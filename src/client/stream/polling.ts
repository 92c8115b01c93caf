/*
 * Decides whether the next request of a stream is a poll, and how long the server may hold it.
 *
 * A request that times out may be stuck in a proxy that buffers responses, so polls follow. Each poll
 * also tests the path: if its first bytes arrive before the server has ended it, the next request is a stream again.
 */

import { MAX_PATIENCE_MS, MIN_POLL_MS } from '../../protocol/stream-params.ts'
import type { SseConnection } from './connection.ts'

/** Below the timeouts of common proxies. */
const LONG_POLL_MS = 20_000
/** On a path that has streamed, so many polls time out before a proxy is suspected. A dead connection is far more likely. */
const TIMEOUTS_BEFORE_PATIENCE = 3

export class Polling {
  /** See `ConnectionPlan`. It grows with each poll that times out, or a slow snapshot would never arrive. */
  patienceMs = 0
  readonly isAutomatic: boolean
  #isBuffered: boolean
  #timeoutsBeforePatience = 0
  /** Nothing but an event is worth waiting for. Until then, the client needs a response to know that it is connected. */
  #isUpToDate = false

  constructor(longPolling: boolean | undefined) {
    this.isAutomatic = longPolling === undefined
    this.#isBuffered = longPolling === true
  }

  /** How long the server may wait for an event. Undefined for a stream. */
  waitMs(isUrgent: boolean): number | undefined {
    if (!this.#isBuffered) return undefined
    return this.#isUpToDate && !isUrgent ? LONG_POLL_MS : MIN_POLL_MS
  }

  learnFrom(connection: SseConnection): void {
    this.#isUpToDate = connection.result === 'done'
    if (this.#isUpToDate || connection.hasStreamed) this.patienceMs = 0
    if (connection.hasStreamed) this.#timeoutsBeforePatience = TIMEOUTS_BEFORE_PATIENCE
    else if (connection.wasHeldTooLong && this.#timeoutsBeforePatience-- <= 0) {
      this.patienceMs = Math.min(Math.round(3 * connection.ageMs), MAX_PATIENCE_MS)
    }
    if (!this.isAutomatic) return
    if (connection.hasTimedOut) this.#isBuffered = true
    else if (connection.hasStreamed) this.#isBuffered = false
  }
}
