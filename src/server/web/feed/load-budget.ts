/*
 * Bounds what the channels of one response load ahead of their client: snapshots, and the pages of replays from a shared log.
 *
 * The size of a load is unknown until it arrives, so a channel first reserves an estimate. It keeps the reservation until the
 * connection has taken what was loaded. Channels that find no room are queued, and admitted in order.
 */

import { after, now } from '../../../util/timer.ts'

export const LOAD_BUDGET_BYTES = 8 * 2 ** 20

/** What `SharedLog.read` returns at most, and the estimate of a snapshot until one has arrived. */
const PAGE_BYTES = 2 ** 20

/** The smallest reservation. It limits concurrent loads to 32, any of which may turn out to be large. */
const MIN_BYTES = LOAD_BUDGET_BYTES / 32

/** A load that has waited this long for its backend keeps only a quarter of its reservation, so that other channels can pass it. */
const SLOW_MS = 500

export type LoadKind = 'snapshot' | 'replay'

export class LoadBudget {
  /** A load has been released, so the queue is shorter than it was. */
  hasDelivered = false
  #reservedBytes = 0
  #largestSnapshot: number | undefined
  #isClosed = false
  readonly #queue = new Set<Load>()

  get hasQueue(): boolean {
    return this.#queue.size > 0
  }

  estimate(kind: LoadKind): number {
    return kind === 'snapshot' ? (this.#largestSnapshot ?? PAGE_BYTES) : PAGE_BYTES
  }

  noteSnapshot(bytes: number): void {
    this.#largestSnapshot = Math.max(bytes, this.#largestSnapshot ?? 0)
  }

  /** Returns whether the load may begin now. If not, it is queued until its `admit` is called. */
  enter(load: Load): boolean {
    if (this.#hasRoom && !this.hasQueue) return true
    this.#queue.add(load)
    return false
  }

  leave(load: Load): void {
    if (!this.#queue.delete(load)) this.hasDelivered = true
  }

  /** Reserves more bytes, or frees some with a negative number. */
  adjust(bytes: number): void {
    this.#reservedBytes += bytes
    if (bytes >= 0) return
    for (const load of this.#queue) {
      if (!this.#hasRoom) return
      this.#queue.delete(load)
      load.admit()
    }
  }

  /** Admits nothing more. Loads that have begun continue. */
  close(): void {
    this.#isClosed = true
  }

  get #hasRoom(): boolean {
    return !this.#isClosed && this.#reservedBytes < LOAD_BUDGET_BYTES
  }
}

/** One channel's share of the budget. */
export class Load {
  isQueued = false
  /** Since when it has been waiting for its backend, if it is. */
  waitingSince: number | undefined
  readonly #budget: LoadBudget
  readonly #onAdmitted: () => void
  #kind: LoadKind = 'replay'
  /** The expected size. 0 unless it was admitted. */
  #bytes = 0
  #reservedBytes = 0
  #cancelTimer: (() => void) | undefined

  /** `onAdmitted` is called when a queued load may begin, perhaps while another channel is being read. */
  constructor(budget: LoadBudget, onAdmitted: () => void) {
    this.#budget = budget
    this.#onAdmitted = onAdmitted
  }

  /** Returns whether the channel may load now. */
  acquire(kind: LoadKind): boolean {
    if (this.#bytes > 0) return true
    this.#kind = kind
    this.isQueued = !this.#budget.enter(this)
    if (!this.isQueued) this.#expect(this.#budget.estimate(kind))
    return !this.isQueued
  }

  /** For `LoadBudget`. */
  admit(): void {
    this.isQueued = false
    this.#expect(this.#budget.estimate(this.#kind))
    this.#onAdmitted()
  }

  /** The channel has nothing to send until its backend responds. */
  onWaiting(): void {
    if (this.#bytes === 0 || this.waitingSince !== undefined) return
    this.waitingSince = now()
    this.#cancelTimer = after(SLOW_MS, () => this.#reserve(Math.max(MIN_BYTES, Math.ceil(this.#bytes / 4))))
  }

  /** The backend has responded. */
  onArrived(): void {
    if (this.waitingSince === undefined) return
    this.#stopWaiting()
    this.#reserve(this.#bytes)
  }

  /** A snapshot has arrived, and its size replaces the estimate. */
  onSnapshot(bytes: number): void {
    this.#budget.noteSnapshot(bytes)
    this.#stopWaiting()
    this.#expect(bytes)
  }

  release(): void {
    if (this.#bytes === 0 && !this.isQueued) return
    this.isQueued = false
    this.#bytes = 0
    this.#budget.leave(this)
    this.#stopWaiting()
    this.#reserve(0)
  }

  #stopWaiting(): void {
    this.waitingSince = undefined
    this.#cancelTimer?.()
  }

  #expect(bytes: number): void {
    this.#bytes = Math.max(bytes, MIN_BYTES)
    this.#reserve(this.#bytes)
  }

  #reserve(bytes: number): void {
    const difference = bytes - this.#reservedBytes
    this.#reservedBytes = bytes
    this.#budget.adjust(difference)
  }
}
