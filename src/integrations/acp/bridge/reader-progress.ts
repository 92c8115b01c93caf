/*
 * Tracks how far a client is behind on one stream.
 *
 * The agent waits for a client that reads, so that it misses nothing however small the ring is. The agent does not wait for a
 * client that has stalled or disconnected: the ring retains the latest messages for that one.
 */

import { Changes } from '../../../util/changes.ts'
import { Watchdog } from '../../../util/watchdog.ts'
import type { BridgeSettings } from './options.ts'

/** History is sent at most this many messages ahead, so that the ring still has those in flight after a disconnect. */
const MAX_HISTORY_BACKLOG = 16

/**
 * A client that reads nothing for this long has stalled. On a slow link, seconds can pass without progress: the buffers on the way
 * hold megabytes, and accept more only when much of that has drained.
 */
const STALL_MS = 10_000

/** The agent pauses when this share of the ring is unread, and resumes at the lower one. */
const HIGH_WATER_MARK = 1 / 2
const LOW_WATER_MARK = 1 / 4

export class ReaderProgress {
  readonly #settings: BridgeSettings
  readonly #isAttached: () => boolean
  readonly #watchdog = new Watchdog(STALL_MS, () => {
    this.#isStalled = true
    this.update()
  })
  #publishedId = 0
  #publishedBytes = 0
  #sentId = 0
  #sentBytes = 0
  #isStalled = false
  #caughtUp: Changes | undefined
  readonly #changes = new Changes()

  constructor(settings: BridgeSettings, isAttached: () => boolean) {
    this.#settings = settings
    this.#isAttached = isAttached
  }

  /** Whether the client reads, and the agent has not gone on without it. */
  get isKeepingUp(): boolean {
    return !this.#isStalled && this.#isAttached() && !this.#isBehind(HIGH_WATER_MARK)
  }

  /** Returns the total bytes up to and including this message, to be passed to `sent`. */
  published(id: number, bytes: number): number {
    this.#publishedId = id
    this.#publishedBytes += bytes
    return this.#publishedBytes
  }

  sent(id: number, totalBytes: number): void {
    this.#sentId = id
    this.#sentBytes = totalBytes
    this.#isStalled = false
    if (this.#caughtUp) this.#watchdog.expectProgress()
    this.update()
  }

  /** Ends the waits that are over. To be called when the client attaches or detaches, and when the stream closes. */
  update(): void {
    this.#changes.tell()
    if (!this.#caughtUp || this.#isBehind(LOW_WATER_MARK)) return
    this.#watchdog.stop()
    this.#caughtUp.tell()
    this.#caughtUp = undefined
  }

  /** Resolves when the client has attached or read a message. Undefined if it is ready for more history. */
  whenReady(): Promise<void> | undefined {
    if (this.#isAttached() && this.#publishedId - this.#sentId < MAX_HISTORY_BACKLOG) return undefined
    return this.#changes.next()
  }

  /** Resolves when the client has read most of the ring, has stalled or has detached. Undefined if the agent need not wait. */
  whenCaughtUp(): Promise<void> | undefined {
    if (!this.#isBehind(HIGH_WATER_MARK)) return undefined
    if (!this.#caughtUp) {
      this.#caughtUp = new Changes()
      this.#watchdog.expectProgress()
    }
    return this.#caughtUp.next()
  }

  /** Whether a reading client has more than this share of the ring ahead of it, in messages or in bytes. */
  #isBehind(share: number): boolean {
    if (this.#isStalled || !this.#isAttached()) return false
    const { ringSize, limits } = this.#settings
    // A ring of one message holds the one that is being sent.
    if (this.#publishedId - this.#sentId > share * Math.max(ringSize, 2)) return true
    return this.#publishedBytes - this.#sentBytes > share * limits.maxRingBytes
  }
}
