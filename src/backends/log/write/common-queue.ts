/*
 * The pending publishes of all buses that have the same server and the same `timeoutMs`. One bus's publishes may wait past that timeout
 * for the batches of the others. A bus with another timeout has another queue, so a short timeout stays a deadline beside a burst.
 */

import { type MovedAt, RequestLine } from '../requests/request-line.ts'

const queuesByServer = /* @__PURE__ */ new WeakMap<object, Map<number, CommonQueue>>()

export class CommonQueue {
  /** The last progress of any of its buses. */
  progressAt = -Infinity
  readonly #batches = new RequestLine()
  readonly #timeoutMs: number
  readonly #onEmpty: () => void
  #size = 0
  /** The largest size that it has had with no batch overdue. */
  #peak = 0
  #hasOverdue = false

  /** The caller must `add` a publish at once. The queue ends when it is empty again. */
  static of(server: object, timeoutMs: number): CommonQueue {
    const queues = queuesByServer.get(server) ?? new Map<number, CommonQueue>()
    const queue = queues.get(timeoutMs) ?? new CommonQueue(timeoutMs, () => queues.delete(timeoutMs))
    queuesByServer.set(server, queues.set(timeoutMs, queue))
    return queue
  }

  private constructor(timeoutMs: number, onEmpty: () => void) {
    this.#timeoutMs = timeoutMs
    this.#onEmpty = onEmpty
  }

  /** By how much it has outgrown the size that it had reached before a batch was overdue. */
  get growth(): number {
    return this.#size - this.#peak
  }

  add(size: number): void {
    this.#size += size
    if (!this.#hasOverdue) this.#peak = Math.max(this.#peak, this.#size)
  }

  remove(size: number): void {
    this.#size -= size
    if (this.#size === 0) this.#onEmpty()
  }

  /** A bus has sent a batch. */
  addBatch(request: Promise<unknown>): MovedAt {
    return this.#batches.add(request)
  }

  /** To be called when a batch has settled, and when a bus times out. */
  checkOverdue(): void {
    const hadOverdue = this.#hasOverdue
    this.#hasOverdue = this.#batches.longestWaitMs >= this.#timeoutMs
    if (hadOverdue && !this.#hasOverdue) this.#peak = this.#size
  }
}
