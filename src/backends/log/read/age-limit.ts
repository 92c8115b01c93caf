/*
 * `maxAgeMs` on a shared log. The backend's clock decides: each sync deletes what has expired, and says how old the oldest remaining
 * event is. The bus only works out when to sync again, so a log in which nothing expires costs no request.
 */

import { Deadline } from '../../../util/deadline.ts'
import { now } from '../../../util/timer.ts'
import { unsupported } from '../errors.ts'
import type { LogBounds } from '../shared-log.ts'

/** A sync stays valid for this long. In a busy log some event is always about to expire, and a replay would never get anywhere. */
const MIN_VALID_MS = 100

export class AgeLimit {
  readonly #maxAgeMs: number
  readonly #deadline: Deadline
  /** When the oldest event expires, by `now()`. `Infinity` while the log is empty. */
  #expiresAt = Infinity

  constructor(maxAgeMs: number, sync: () => void) {
    this.#maxAgeMs = maxAgeMs
    this.#deadline = new Deadline(sync)
  }

  /** Whether events may have expired since the last sync. Retained events must then wait for another. */
  get isDue(): boolean {
    return now() >= this.#expiresAt
  }

  /** `sentAt` is when the request was sent, by `now()`. `head` may be past the bounds, through hints that came meanwhile. */
  onSync({ firstId, lastId, oldestAgeMs }: LogBounds, sentAt: number, head: number): void {
    if (typeof oldestAgeMs !== 'number' || Number.isNaN(oldestAgeMs)) {
      throw unsupported('maxAgeMs', 'a log whose sync returns oldestAgeMs')
    }
    const isEmpty = firstId > Math.max(lastId, head)
    this.#set(isEmpty ? Infinity : Math.max(sentAt + this.#maxAgeMs - oldestAgeMs, now() + MIN_VALID_MS))
  }

  onEvent(): void {
    if (this.#expiresAt === Infinity) this.#set(now() + this.#maxAgeMs)
  }

  stop(): void {
    this.#deadline.set(Infinity)
  }

  #set(expiresAt: number): void {
    this.#expiresAt = expiresAt
    this.#deadline.set(Date.now() + Math.ceil(expiresAt - now()))
  }
}
