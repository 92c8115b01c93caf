/*
 * Decides when a busy handler yields to the event loop. Handlers run in microtasks, so two that reply to each other would
 * otherwise never let a timer or a socket run.
 *
 * All handlers together get 10 ms of a turn. A handler whose backlog is growing gets 10 ms for each busy handler, which is the
 * share that it would have alone. Without that, many fast handlers would use up each other's time and all lose events.
 */

import { afterTurn } from '../../util/after-turn.ts'
import { runSoon } from '../../util/run-soon.ts'
import { now } from '../../util/timer.ts'

const TURN_MS = 10

interface Turn {
  readonly startedAt: number
  readonly busy: Set<TurnShare>
}

let turn: Turn | undefined

/** A turn counts from the first pause in it, or from the first handler that resumes after yielding. */
function currentTurn(): Turn {
  if (!turn) {
    turn = { startedAt: now(), busy: new Set() }
    afterTurn(() => {
      turn = undefined
    })
  }
  return turn
}

export class TurnShare {
  /** The backlog when the handler last yielded. */
  #backlog: number

  /** `backlog` is the number of events that the handler starts with. */
  constructor(backlog: number) {
    this.#backlog = backlog
  }

  /** Lets other handlers run, and the event loop if time is up. `backlog` is the number of events that are still waiting. */
  pause(backlog: number, resume: () => void): void {
    const { startedAt, busy } = currentTurn()
    busy.add(this)
    const allowedMs = backlog > this.#backlog ? TURN_MS * busy.size : TURN_MS
    if (now() - startedAt < allowedMs) {
      runSoon(resume)
      return
    }
    this.#backlog = backlog
    afterTurn(() => {
      currentTurn()
      resume()
    })
  }

  /** The handler has no backlog left. */
  onCaughtUp(): void {
    this.#backlog = 0
  }
}
