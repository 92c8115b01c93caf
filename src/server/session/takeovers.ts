/*
 * Decides for which reason a client's connection is closed when another client takes its place.
 *
 * The newest request has the session. Usually the other client gets `session_taken_over`, and stays away. That would be
 * wrong where both came with a cursor. Most often they are one client, whose old connection is dead. But a request can also
 * be held up on its way until its client has long given it up and made another one. When it arrives in the end, it would take
 * the session from a live page for good. So the replaced client is closed without a reason: if it is alive, it comes back and
 * has the session again.
 *
 * Two clients that are both alive both come back. So after two such closes in a row, the next one gets `session_taken_over`.
 */

import { now } from '../../util/timer.ts'

/** A client that is alive has come back by then. */
const RETURN_MS = 10_000

export class Takeovers {
  #closesInARow = 0
  #lastCloseAt = -Infinity

  /** The reason with which the replaced transport is closed; undefined for none. */
  reason(haveBothCursors: boolean): string | undefined {
    if (now() - this.#lastCloseAt > RETURN_MS) this.#closesInARow = 0
    if (!haveBothCursors || this.#closesInARow === 2) return 'session_taken_over'
    this.#closesInARow++
    this.#lastCloseAt = now()
    return undefined
  }
}
