/*
 * Ends a stream once its client is up to date, for a client behind a buffering proxy or without a connection to spare. The
 * next request resumes from the cursor like any other, so a poll needs no state on the server.
 */

import { MIN_POLL_MS, POLL_START, type PollResult, pollEnd } from '../../../protocol/stream-params.ts'
import { after, now } from '../../../util/timer.ts'
import { BytePump, type EndReason, type Source } from '../../stream/byte-pump.ts'
import type { Chunk } from '../../stream/chunk.ts'
import { commentBlock } from '../blocks.ts'
import type { Bytes } from '../feed/encoder.ts'
import type { StreamSettings } from '../options.ts'

/** How often an idle stream without heartbeats moves its client's cursor past events that were filtered. */
export const CURSOR_MS = 8000

/** These are read after `next` has returned undefined. */
export interface PollProgress {
  /** A replay, a snapshot or a resolver has not finished. */
  readonly isPending: boolean
  /** Something other than an empty replay was written. If `isPending`, by a channel that is not. */
  readonly hasNews: boolean
  /** The limits of one poll have left something for the next. */
  readonly isFull: boolean
  /**
   * Only for channels: fails those that have been pending for too long, so that their client retries them with backoff. Returns
   * the milliseconds until that applies to another one.
   */
  failOverdue?(): number
  /** See `Source`. `end` gives the text of the last comment. */
  handover(end?: (result: PollResult) => string): Uint8Array
  farewell(): Uint8Array
}

/** Creates the pump of a response, which is a poll unless `pollMs` is undefined. */
export function createPump(
  source: Source & PollProgress,
  settings: StreamSettings,
  pollMs: number | undefined,
  bytes: Bytes,
): BytePump {
  const { heartbeatMs, stallTimeoutMs } = settings
  const pump: BytePump = new BytePump(
    pollMs === undefined ? source : new Poll(source, pollMs, bytes, () => pump.wake()),
    heartbeatMs < Infinity ? heartbeatMs : CURSOR_MS,
    stallTimeoutMs,
    settings,
  )
  return pump
}

class Poll implements Source {
  readonly #source: Source & PollProgress
  readonly #waitMs: number
  readonly #bytes: Bytes
  readonly #wake: () => void
  readonly #startedAt = now()
  #isOver = false
  #cancelTimer: (() => void) | undefined

  constructor(source: Source & PollProgress, waitMs: number, bytes: Bytes, wake: () => void) {
    this.#source = source
    this.#waitMs = waitMs
    this.#bytes = bytes
    this.#wake = wake
  }

  get isLive(): boolean {
    return this.#source.isLive === true
  }

  opening(): Uint8Array {
    const chunks = [this.#comment(POLL_START), this.#source.opening()] as const
    return this.#bytes.join(chunks, chunks[0].length + chunks[1].length)
  }

  onOpened(): void {
    this.#source.onOpened?.()
  }

  next(): Chunk | EndReason | undefined {
    // The client asked to be disconnected. `ended` would tell `onClose` that the bus has ended.
    if (this.#isOver) return 'disconnected'
    const chunk = this.#source.next()
    if (chunk !== undefined) return chunk
    const openMs = now() - this.#startedAt
    const remainingMs = this.#remainingMs(openMs)
    this.#cancelTimer?.()
    if (remainingMs > 0) {
      this.#cancelTimer = after(Math.ceil(remainingMs), this.#wake)
      return undefined
    }
    this.#isOver = true
    return this.#comment(pollEnd(this.#source.isFull ? 'more' : 'done', openMs))
  }

  sendDeferred(): void {
    if (!this.#isOver) this.#source.sendDeferred?.()
  }

  heartbeat(): Uint8Array {
    return this.#source.heartbeat()
  }

  handover(): Uint8Array {
    if (this.#isOver) return this.#bytes.encode('')
    return this.#source.handover((result) => pollEnd(result, now() - this.#startedAt))
  }

  farewell(): Uint8Array {
    return this.#source.farewell()
  }

  onFinishing(): void {
    this.#source.onFinishing()
  }

  onClosed(reason: EndReason): void {
    this.#cancelTimer?.()
    this.#source.onClosed(reason)
  }

  /** How long the response stays open, as things stand. */
  #remainingMs(openMs: number): number {
    const { isPending, hasNews, isFull } = this.#source
    if (isPending) return (hasNews && this.#source.failOverdue?.()) || Infinity
    if (isFull) return 0
    return (hasNews ? Math.min(this.#waitMs, MIN_POLL_MS) : this.#waitMs) - openMs
  }

  #comment(text: string): Uint8Array {
    return this.#bytes.encode(commentBlock(text))
  }
}
