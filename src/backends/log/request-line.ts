/*
 * The buses of a process share connections, so a request may wait for thousands of others. That is no sign of an outage while the
 * requests ahead of it succeed. Those behind it do not count, so a request that hangs still times out beside busy buses.
 */

import { now } from '../../util/timer.ts'

/** Returns when the wait last got shorter, by `now()`, or `-Infinity`. */
export type MovedAt = () => number

/** The pending requests of several buses to one server, in the order in which they were sent. */
export class RequestLine {
  #count = 0
  /** When each was sent, by its place. */
  readonly #pending = new Map<number, number>()
  /** Successes, sorted by both place and time. One supersedes the earlier ones that were behind it. */
  readonly #moves: { readonly place: number; readonly at: number }[] = []

  /** For a caller that waits behind all requests. */
  readonly movedAt: MovedAt = () => this.#movedAheadOf(Infinity)

  /** How long the first request has been pending, or 0. */
  get longestWaitMs(): number {
    const [sentAt] = this.#pending.values()
    return sentAt === undefined ? 0 : now() - sentAt
  }

  /** Puts a request at the end of the line until it settles. */
  add(request: Promise<unknown>): MovedAt {
    const place = ++this.#count
    this.#pending.set(place, now())
    request.then(
      () => this.#remove(place, true),
      () => this.#remove(place, false),
    )
    return () => this.#movedAheadOf(place)
  }

  #remove(place: number, hasSucceeded: boolean): void {
    const moves = this.#moves
    if (hasSucceeded) {
      const [firstPlace] = this.#pending.keys()
      if (place === firstPlace) moves.length = 0
      while ((moves.at(-1)?.place ?? 0) > place) moves.pop()
      moves.push({ place, at: now() })
    }
    this.#pending.delete(place)
    // A test may install a fake clock before the next request.
    if (this.#pending.size === 0) moves.length = 0
  }

  #movedAheadOf(place: number): number {
    let index = this.#moves.length - 1
    while ((this.#moves[index]?.place ?? 0) >= place) index--
    return this.#moves[index]?.at ?? -Infinity
  }
}

const lines = /* @__PURE__ */ new WeakMap<object, RequestLine>()

/** The line of all reads and writes on one database or server. */
export function lineOf(server: object): RequestLine {
  let line = lines.get(server)
  if (!line) {
    line = new RequestLine()
    lines.set(server, line)
  }
  return line
}
