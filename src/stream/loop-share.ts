import { afterTurn } from '../util/after-turn.ts'
import { now } from '../util/timer.ts'

/** How long the streams may write, all together, in one turn of the event loop. */
const TURN_MS = 1

/**
 * Shares the event loop among streams, so that timers and other clients get their turn about every millisecond.
 *
 * A client that takes bytes as fast as they come never makes its stream wait for the network: a replay of 150 MB held the
 * loop for more than a second. So a stream that goes on after a large write does that through here.
 */
export class LoopShare {
  readonly #nextTurn: (callback: () => void) => void
  /** When the first stream went on in this turn. */
  #startedAt: number | undefined
  /** Streams that wait for the next turn. */
  #line: (() => void)[] = []

  /** `nextTurn` calls back in the next turn of the event loop. */
  constructor(nextTurn: (callback: () => void) => void) {
    this.#nextTurn = nextTurn
  }

  /** Calls back now if there is time left in this turn, else in a later one, in the order of the calls. */
  enter(callback: () => void): void {
    if (this.#startedAt === undefined) {
      this.#startedAt = now()
      this.#nextTurn(() => this.#beginTurn())
    }
    if (now() - this.#startedAt < TURN_MS) callback()
    else this.#line.push(callback)
  }

  #beginTurn(): void {
    const line = this.#line
    this.#startedAt = undefined
    this.#line = []
    for (const callback of line) this.enter(callback)
  }
}

export const eventLoop: LoopShare = /* @__PURE__ */ new LoopShare(afterTurn)
