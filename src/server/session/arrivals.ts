/*
 * Estimates what a client had got when its connection ended.
 *
 * A connection takes messages until it notices that its client is gone. What is on its way when a page is reloaded would be
 * on neither page: the old one is gone, and the new one has no cursor to ask for it. So what was taken in the last `noticeMs`
 * counts as not arrived.
 */

import type { Cursor } from '../../protocol/cursor.ts'
import { now } from '../../util/timer.ts'

/** A moment at which a transport took a message, and what it had taken before that. */
export interface Mark {
  readonly at: number
  /** Every event up to here. */
  readonly reached: Cursor
  /** The number of the last reply that was sent. */
  readonly lastSending: number
}

/** The marks of one `noticeMs`. More would be more exact than the estimate is. */
const MAX_MARKS = 20

export class Arrivals {
  readonly #noticeMs: number
  readonly #marks: Mark[] = []

  constructor(noticeMs: number) {
    this.#noticeMs = noticeMs
  }

  /** The transport takes a message now. */
  note(reached: Cursor, lastSending: number): void {
    const at = now()
    const sinceLast = at - (this.#marks.at(-1)?.at ?? -Infinity)
    if (sinceLast < this.#noticeMs / MAX_MARKS) return
    this.#marks.push({ at, reached, lastSending })
    if (this.#marks.length > MAX_MARKS + 1) this.#marks.shift()
  }

  /** The connection ends now. Returns what had arrived; undefined where that is everything that was sent. */
  estimate(): Mark | undefined {
    const since = now() - this.#noticeMs
    return this.#marks.find(({ at }) => at > since)
  }
}
