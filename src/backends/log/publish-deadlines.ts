/*
 * How long the publishes of one bus may wait.
 *
 * A publish is *overdue* after `timeoutMs`. It fails then only if the backend has made no progress for as long, since it may just be
 * waiting behind a burst. But an overdue backlog may not keep growing: above its limit, the oldest publishes fail, so that memory
 * stays bounded and readers get recent events.
 */

import { now } from '../../util/timer.ts'
import { afterTimeout } from './timeout.ts'

/** A publish's place in the backlog. */
export interface Ticket {
  readonly overdueAt: number
  /** The size of all publishes before it. */
  readonly offset: number
}

interface Backlog {
  /** The oldest publish that has not settled. */
  oldest(): Ticket | undefined
  /** Settles the publishes that are overdue at this time. */
  expire(time: number): void
}

export class PublishDeadlines {
  /** Publishes have failed for overload, and the backend has not caught up since. */
  isOverloaded = false
  readonly #timeoutMs: number
  readonly #batchSize: number
  readonly #backlog: Backlog
  /** The size of all publishes so far. */
  #total = 0
  /** One batch above the largest size that the backlog has had with nothing overdue. */
  #limit = 0
  #hasOverdue = false
  /** The time of the last progress, or when the backlog began. */
  #progressAt = 0
  #timerDueAt = Infinity
  #cancelTimer: (() => void) | undefined

  constructor(timeoutMs: number, batchSize: number, backlog: Backlog) {
    this.#timeoutMs = timeoutMs
    this.#batchSize = batchSize
    this.#backlog = backlog
  }

  /** Starts the timeout of a new publish. */
  add(size: number): Ticket {
    const time = now()
    const ticket = { overdueAt: time + this.#timeoutMs, offset: this.#total }
    this.#total += size
    if (!this.#cancelTimer) {
      this.#progressAt = time
      this.#startTimer(ticket, time)
    }
    return ticket
  }

  /** The backend has stored a batch of this bus or returned its duplicates, or the bus has delivered one of its events. */
  onProgress(): void {
    if (!this.#cancelTimer) return
    this.#progressAt = now()
    // The timer is in its extra wait for a blocked event loop, which the next batch may need again.
    if (this.#progressAt >= this.#timerDueAt) this.#startTimer(this.#backlog.oldest(), this.#progressAt)
  }

  /** Takes what a new batch has left unsent, and returns how many of the oldest must fail for overload. */
  excessOf(unsent: readonly { readonly ticket: Ticket }[]): number {
    if (unsent.length === 0) {
      this.#onCaughtUp()
      return 0
    }
    const time = now()
    const isOverdue = (index: number): boolean => (unsent[index]?.ticket.overdueAt ?? Infinity) <= time
    const sizeFrom = (index: number): number => this.#total - (unsent[index]?.ticket.offset ?? this.#total)
    if (!this.#hasOverdue) this.#limit = Math.max(this.#limit, sizeFrom(0) + this.#batchSize)
    let count = 0
    while (isOverdue(count) && sizeFrom(count) > this.#limit) count++
    this.#hasOverdue = isOverdue(count)
    if (count > 0) this.isOverloaded = true
    return count
  }

  /** Nothing is pending. */
  reset(): void {
    this.#stopTimer()
    this.#onCaughtUp()
  }

  #onCaughtUp(): void {
    this.#limit = 0
    this.#hasOverdue = this.isOverloaded = false
  }

  /** One timer, for the oldest publish: none expires before it. */
  #startTimer(oldest: Ticket | undefined, time: number): void {
    this.#stopTimer()
    if (!oldest) return
    this.#timerDueAt = Math.max(oldest.overdueAt, this.#progressAt + this.#timeoutMs)
    // Without the rounding error of the sum, a fake clock reaches the timeout after exactly `timeoutMs`.
    const ms = Math.min(Math.ceil(Math.max(0, this.#timerDueAt - time)), this.#timeoutMs)
    this.#cancelTimer = afterTimeout(ms, () => this.#onTimeout(), 'awaited')
  }

  #stopTimer(): void {
    this.#cancelTimer?.()
    this.#cancelTimer = undefined
  }

  #onTimeout(): void {
    const time = now()
    if (this.#progressAt + this.#timeoutMs <= time) this.#backlog.expire(time)
    this.#startTimer(this.#backlog.oldest(), now())
  }
}
