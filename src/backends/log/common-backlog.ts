/*
 * The pending publishes of all buses that have the same server and the same `timeoutMs`. One bus's publishes may wait past that timeout
 * for the batches of the others. A bus with another timeout has another backlog, so a short timeout stays a deadline beside a burst.
 */

import { RequestLine } from './request-line.ts'

const backlogsByServer = /* @__PURE__ */ new WeakMap<object, Map<number, CommonBacklog>>()

export class CommonBacklog {
  readonly batches: RequestLine = new RequestLine()
  /** The last progress of any of its buses. */
  progressAt = -Infinity
  readonly #onEmpty: () => void
  #size = 0
  /** The largest size since no bus was overdue, up to the moment when one became overdue again. */
  #peak = 0
  readonly #overdueBuses = new Set<object>()

  /** The caller must `add` a publish at once. The backlog ends when it is empty again. */
  static of(server: object, timeoutMs: number): CommonBacklog {
    const backlogs = backlogsByServer.get(server) ?? new Map<number, CommonBacklog>()
    const backlog = backlogs.get(timeoutMs) ?? new CommonBacklog(() => backlogs.delete(timeoutMs))
    backlogsByServer.set(server, backlogs.set(timeoutMs, backlog))
    return backlog
  }

  private constructor(onEmpty: () => void) {
    this.#onEmpty = onEmpty
  }

  /** By how much it has outgrown the size that it had reached before any bus was overdue. */
  get growth(): number {
    return this.#size - this.#peak
  }

  add(size: number): void {
    this.#size += size
    if (this.#overdueBuses.size === 0) this.#peak = Math.max(this.#peak, this.#size)
  }

  remove(size: number): void {
    this.#size -= size
    if (this.#size === 0) this.#onEmpty()
  }

  /** A bus is overdue while it waits for other buses past its timeout. */
  setOverdue(bus: object, isOverdue: boolean): void {
    if (isOverdue) this.#overdueBuses.add(bus)
    else if (this.#overdueBuses.delete(bus) && this.#overdueBuses.size === 0) this.#peak = this.#size
  }
}
