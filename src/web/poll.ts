/**
 * Ends a stream once its client is up to date, for a client behind a buffering proxy or without a connection to spare. The
 * next request resumes from the cursor like any other, so a poll needs no state on the server.
 */

import { MIN_POLL_MS, POLL_START, pollEnd } from '../protocol/stream-params.ts'
import { BytePump, type EndReason, type Source } from '../stream/byte-pump.ts'
import { after, now } from '../util/timer.ts'
import type { Bytes } from './encoder.ts'
import type { StreamSettings } from './options.ts'

/** How often an idle stream without heartbeats moves its client's cursor past events that were filtered. */
export const CURSOR_MS = 8000

/** How long a channel that is still loading may delay what other channels have for the client. */
const MAX_PENDING_MS = 5000

/** These are read after `next` has returned undefined. */
export interface PollProgress {
  /** A replay, a snapshot or a resolver has not finished. */
  readonly isPending: boolean
  /** Something other than an empty replay was written. If `isPending`, by a channel that is not. */
  readonly hasNews: boolean
  /** The size limit of a poll was reached. */
  readonly isFull: boolean
  /** Only for channels: fails those that are pending, so that their client retries them with backoff. */
  failPending?(error: Error): void
}

/** Creates the pump of a response, which is a poll unless `pollMs` is undefined. */
export function createPump(
  source: Source & PollProgress,
  { heartbeatMs, stallTimeoutMs }: StreamSettings,
  pollMs: number | undefined,
  bytes: Bytes,
): BytePump {
  const pump: BytePump = new BytePump(
    pollMs === undefined ? source : new Poll(source, pollMs, bytes, () => pump.wake()),
    heartbeatMs < Infinity ? heartbeatMs : CURSOR_MS,
    stallTimeoutMs,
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

  opening(): Uint8Array {
    const chunks = [this.#comment(POLL_START), this.#source.opening()] as const
    return this.#bytes.join(chunks, chunks[0].length + chunks[1].length)
  }

  onOpened(): void {
    this.#source.onOpened?.()
  }

  next(): Uint8Array | EndReason | undefined {
    // The client asked to be disconnected. `ended` would tell `onClose` that the bus has ended.
    if (this.#isOver) return 'disconnected'
    const chunk = this.#source.next()
    if (chunk !== undefined) return chunk
    const openMs = now() - this.#startedAt
    const remainingMs = this.#dueMs() - openMs
    this.#cancelTimer?.()
    if (remainingMs > 0) {
      this.#cancelTimer = after(Math.ceil(remainingMs), this.#wake)
      return undefined
    }
    if (this.#source.isPending) {
      const error = new Error(`the channel held up a poll for ${MAX_PENDING_MS} ms`)
      this.#source.failPending?.(Object.assign(error, { code: 'resolver_timeout' }))
      return this.next()
    }
    this.#isOver = true
    return this.#comment(pollEnd(this.#source.isFull ? 'more' : 'done', openMs))
  }

  heartbeat(): Uint8Array {
    return this.#source.heartbeat()
  }

  onFinishing(): void {
    this.#source.onFinishing()
  }

  onClosed(reason: EndReason): void {
    this.#cancelTimer?.()
    this.#source.onClosed(reason)
  }

  /** How long after its start the response ends, as things stand. */
  #dueMs(): number {
    const { isPending, hasNews, isFull } = this.#source
    if (isPending) return hasNews && this.#source.failPending ? MAX_PENDING_MS : Infinity
    if (isFull) return 0
    return hasNews ? Math.min(this.#waitMs, MIN_POLL_MS) : this.#waitMs
  }

  #comment(text: string): Uint8Array {
    return this.#bytes.encode(`: ${text}\n\n`)
  }
}
