/*
 * How long the publishes of one bus may wait.
 *
 * A publish is *overdue* after `timeoutMs`. It fails then only if the backend has made no progress for as long, since it may just be
 * waiting behind a burst. But an overdue queue may not keep growing: above its limit, the oldest publishes fail, so that memory
 * stays bounded and readers get recent events.
 *
 * The burst may be that of other buses, so their batches count as progress too while they are ahead of this bus's batch, or of the read
 * that must deliver it. They do not if its batch has failed, or if the common queue has grown by more than a batch since one of its
 * batches became overdue.
 */

import { now } from '../../../util/timer.ts'
import type { MovedAt } from '../requests/request-line.ts'
import { afterTimeout } from '../requests/timeout.ts'
import { CommonQueue } from './common-queue.ts'

/** A publish's place in the queue. */
export interface Ticket {
  readonly overdueAt: number
  /** The size of all publishes before it. */
  readonly offset: number
  readonly size: number
}

interface Queue {
  /** The same object for all buses that share connections. Undefined if that is not known. */
  server(): object | undefined
  /** When the bus's pending read last moved up in its line, or `-Infinity`. */
  readMovedAt(): number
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
  readonly #queue: Queue
  /** The size of all publishes so far. */
  #total = 0
  /** One batch above the largest size that the queue has had with nothing overdue. */
  #limit = 0
  #hasOverdue = false
  /** The time of the last progress, or when the queue began. */
  #progressAt = 0
  /** Set while publishes are pending. */
  #common: CommonQueue | undefined
  /** Set while a batch is in flight. */
  #movedAt: MovedAt | undefined
  /** The size of the publishes that have timed out while the batch is in flight. It still delays the other buses. */
  #abandoned: { size: number } | undefined
  /** A batch has failed, and none was stored since. */
  #hasFailed = false
  #timerDueAt = Infinity
  #cancelTimer: (() => void) | undefined

  constructor(timeoutMs: number, batchSize: number, queue: Queue) {
    this.#timeoutMs = timeoutMs
    this.#batchSize = batchSize
    this.#queue = queue
  }

  /** Starts the timeout of a new publish. */
  add(size: number): Ticket {
    const time = now()
    const ticket = { overdueAt: time + this.#timeoutMs, offset: this.#total, size }
    this.#total += size
    if (!this.#cancelTimer) {
      const server = this.#queue.server()
      this.#common = server && CommonQueue.of(server, this.#timeoutMs)
      this.#progressAt = time
      this.#startTimer(ticket, time)
    }
    this.#common?.add(size)
    return ticket
  }

  /** The publish has settled. */
  remove({ size }: Ticket): void {
    if (this.#abandoned) this.#abandoned.size += size
    else this.#common?.remove(size)
  }

  /** A batch was sent, or a read of its duplicates. */
  onRequest(request: Promise<unknown>): void {
    const common = this.#common
    if (!common) return
    const abandoned = { size: 0 }
    this.#abandoned = abandoned
    this.#movedAt = common.addBatch(request)
    const onSettled = (): void => {
      if (this.#abandoned === abandoned) this.#abandoned = undefined
      if (abandoned.size > 0) common.remove(abandoned.size)
      common.checkOverdue()
    }
    request.then(onSettled, onSettled)
  }

  /** The batch was not stored. Its retries start at the end of the line, and so could wait forever. */
  onFailure(): void {
    if (!this.#cancelTimer) return
    this.#countOtherBuses()
    this.#hasFailed = true
  }

  /** The backend has stored a batch of this bus or returned its duplicates, or the bus has delivered one of its events or its end. */
  onProgress(): void {
    if (!this.#cancelTimer) return
    this.#progressAt = now()
    if (this.#common) this.#common.progressAt = this.#progressAt
    this.#stopWaitingInLine()
    // The timer is in its extra wait for a blocked event loop, which the next batch may need again.
    if (this.#progressAt >= this.#timerDueAt) this.#startTimer(this.#queue.oldest(), this.#progressAt)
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
    this.#stopWaitingInLine()
    this.#common = undefined
  }

  #stopWaitingInLine(): void {
    this.#abandoned = undefined
    this.#movedAt = undefined
    this.#hasFailed = false
  }

  #countOtherBuses(): void {
    const common = this.#common
    if (!common || this.#hasFailed || common.growth > this.#batchSize) return
    const movedAt = this.#movedAt?.() ?? Math.min(common.progressAt, this.#queue.readMovedAt())
    this.#progressAt = Math.max(this.#progressAt, movedAt)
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
    const isStalled = (): boolean => this.#progressAt + this.#timeoutMs <= time
    this.#common?.checkOverdue()
    if (isStalled()) this.#countOtherBuses()
    if (isStalled()) this.#queue.expire(time)
    this.#startTimer(this.#queue.oldest(), now())
  }
}
