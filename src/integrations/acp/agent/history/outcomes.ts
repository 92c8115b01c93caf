/* How turns that did not complete have ended. An agent's history omits that, and the user may return after the agent has stopped. */

import { evictOldest } from '../../../../util/evict-oldest.ts'
import type { Fields } from '../../messages.ts'

const MAX_OUTCOMES = 1000
const MAX_OUTCOME_LENGTH = 8192

/** One agent's view of the outcomes that a bridge retains. */
export class Outcomes {
  readonly #all: Map<string, Fields>
  readonly #owner: string | undefined
  readonly #pathname: string

  constructor(all: Map<string, Fields>, owner: string | undefined, pathname: string) {
    this.#all = all
    this.#owner = owner
    this.#pathname = pathname
  }

  get(sessionId: string): Fields | undefined {
    return this.#all.get(this.#keyOf(sessionId))
  }

  /** `undefined` removes the outcome. Nothing is retained without an owner, since someone else's session may have the same ID. */
  set(sessionId: string, outcome: Fields | undefined): void {
    const key = this.#keyOf(sessionId)
    this.#all.delete(key)
    if (this.#owner === undefined || !outcome || outcome.stopReason === 'end_turn') return
    if (JSON.stringify(outcome).length > MAX_OUTCOME_LENGTH) return
    this.#all.set(key, outcome)
    evictOldest(this.#all, MAX_OUTCOMES)
  }

  #keyOf(sessionId: string): string {
    return JSON.stringify([this.#owner, this.#pathname, sessionId])
  }
}
