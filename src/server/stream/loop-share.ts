/*
 * Shares the event loop among all streams of a process, so that requests and timers get their turn. Two kinds of work could hold it:
 *
 * - *A bulk transfer*, such as a replay, whose client takes bytes as fast as they come. These get a millisecond per turn. Live
 *   events are never one, or a publisher would outrun clients that keep up.
 * - *Fan-out*, which takes a system call per client. It gets a number of writes per turn. The other streams wait in line, and the
 *   events that arrive meanwhile leave in the same write. Writes are counted and not timed, since runtimes defer the system call.
 */

import { afterTurn, dropsTurns } from '../../util/after-turn.ts'
import { now } from '../../util/timer.ts'

const TRANSFER_MS = 1
/** About two milliseconds of system calls. */
const WRITES_PER_TURN = 128
/** While no more streams than this write in a turn, none has to wait. */
const FEW_STREAMS = 32
/**
 * A long line gets more writes, or its latency would grow with its length times the duration of a turn. With twice the turns, a saturated
 * room of 5,000 carries a tenth more events, at 1.5 times the p99.
 */
const TURNS_PER_ROUND = 8

/** A stream whose writes can be postponed. */
export interface Writer {
  /** The last turn in which it wrote without waiting. Only `LoopShare` uses it. */
  lastTurn: number
  /** Its wait is over. Must not throw. */
  onTurn(): void
}

/** The body of a response. */
export interface Paced {
  /** Its publisher sets its pace, so it must not wait. */
  readonly isLive: boolean
}

export class LoopShare {
  readonly #nextTurn: (callback: () => void) => void
  readonly #postponesWrites = !dropsTurns()
  #turn = 0
  /** When the first bulk transfer continued in this turn. */
  #startedAt: number | undefined
  #transfers: [callback: () => void, body: Paced | undefined][] = []
  /** The writes in this turn that did not wait, and the streams that made them. */
  #writes = 0
  #writers = 0
  /** One line for each room, in the order in which they are served. */
  readonly #lines = new Map<object, Writer[]>()
  #waiting = 0

  /** `nextTurn` calls back in the next turn of the event loop, once however often it is called until then. */
  constructor(nextTurn: (callback: () => void) => void) {
    this.#nextTurn = nextTurn
  }

  /** Continues a bulk transfer: now if there is time left in this turn, else in a later one, in the order of the calls, or once it is live. */
  enter(callback: () => void, body?: Paced): void {
    if (body?.isLive) return void callback()
    if (this.#startedAt === undefined) {
      this.#startedAt = now()
      this.#requestTurn()
    }
    if (now() - this.#startedAt < TRANSFER_MS) callback()
    else {
      this.#transfers.push([callback, body])
      this.ensureTurn()
    }
  }

  /** Counts a write and returns true, or puts the writer into the line of its room. */
  mayWrite(writer: Writer, room: object): boolean {
    if (!this.#postponesWrites) return true
    const line = this.#lines.get(room)
    if (!line) {
      if (this.#writes === 0) this.#requestTurn()
      if (writer.lastTurn !== this.#turn) this.#writers++
      writer.lastTurn = this.#turn
      if (++this.#writes <= WRITES_PER_TURN || this.#writers <= FEW_STREAMS) return true
    }
    if (line) line.push(writer)
    else this.#lines.set(room, [writer])
    this.#waiting++
    return false
  }

  /** Requests a turn if a stream waits for one. This also replaces a request that the runtime has dropped. */
  ensureTurn(): void {
    if (this.#waiting > 0 || this.#transfers.length > 0) this.#requestTurn()
  }

  #requestTurn(): void {
    this.#nextTurn(this.#beginTurn)
  }

  readonly #beginTurn = (): void => {
    const transfers = this.#transfers
    this.#turn++
    this.#writes = this.#writers = 0
    this.#startedAt = undefined
    this.#transfers = []
    for (const [callback, body] of transfers) this.enter(callback, body)
    this.#serveLines()
    this.ensureTurn()
  }

  /** Rooms get equal shares, so that a quiet one does not wait behind the clients of a busy one. */
  #serveLines(): void {
    let left = Math.max(WRITES_PER_TURN, Math.ceil(this.#waiting / TURNS_PER_ROUND))
    for (const [room, line] of this.#lines) {
      if (left === 0) return
      const writers = line.splice(0, Math.ceil(left / this.#lines.size))
      left -= writers.length
      this.#waiting -= writers.length
      this.#lines.delete(room)
      if (line.length > 0) this.#lines.set(room, line)
      for (const writer of writers) writer.onTurn()
    }
  }
}

export const eventLoop: LoopShare = /* @__PURE__ */ new LoopShare(afterTurn)
