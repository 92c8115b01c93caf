/*
 * The stream of one channel. It has the cursor and the buffer of any stream, and gets its blocks from a shared connection.
 *
 * It is *wanted* on that connection unless it is waiting to retry, or its reader is too far behind. In both cases it comes
 * back with its cursor, as a stream of its own would after a disconnect.
 */

import type { ChannelEntry, ChannelMarker } from '../../protocol/channels.ts'
import { MAX_PATIENCE_MS, MIN_PATIENCE_MS } from '../../protocol/stream-params.ts'
import { callSafely } from '../../util/call-safely.ts'
import { createError } from '../../util/errors.ts'
import { onAbort } from '../../util/on-abort.ts'
import { now } from '../../util/timer.ts'
import { type EndDetails, endingOf, type StreamEnding } from '../frames/last-frame.ts'
import { RetryPolicy, type SseRetry } from '../retry/retry-policy.ts'
import { BaseStream, type ReaderFactory } from '../stream/base-stream.ts'
import { WORKING_MS } from '../stream/connection.ts'
import type { ConnectBusOptions, SseOpen, StreamOptions } from '../stream/options.ts'

/** Characters that may wait for a reader. A fast one stays below this, since it reads between the chunks of a response. */
const MAX_UNREAD_LENGTH = 2 ** 21

/** Longer than any valid cursor, so a truncated one stays invalid. */
const MAX_CURSOR_LENGTH = 128

/** The shared connection, as a channel sees it. */
export interface ChannelHub {
  /** The server's `retry:`, if it has sent one. */
  readonly retryMs: number | undefined
  /** Shared, so that channels that fail together also rejoin together. */
  readonly jitter: number
  /** The channel is wanted from now on. */
  join(channel: ChannelMember): void
  /** The channel gets no more blocks until it joins again. `hadWorked`: it was lost after it had worked. */
  leave(channel: ChannelMember, hadWorked?: boolean): void
  /** The channel's stream is over. */
  remove(channel: ChannelMember): void
  reconnect(): void
}

export type ChannelMember = Omit<ChannelStream<unknown>, 'next' | typeof Symbol.asyncIterator>

export class ChannelStream<T> extends BaseStream<T> {
  /** How long a poll is asked to wait for this channel. It grows when the channel fails, or a slow one would never load. */
  patienceMs = 0
  readonly #name: string
  readonly #hub: ChannelHub
  readonly #retries: RetryPolicy
  readonly #stopped = new AbortController()
  #forgetSignal = () => {}
  #unreadLength = 0
  #openedAt = Infinity
  #hasDelivered = false

  constructor(
    name: string,
    hub: ChannelHub,
    options: StreamOptions,
    startCursor: string | undefined,
    createReader: ReaderFactory<T>,
    onEphemeral: ConnectBusOptions['onEphemeral'],
  ) {
    super(options, startCursor, createReader, onEphemeral)
    this.#name = name
    this.#hub = hub
    this.#retries = new RetryPolicy({ ...options, jitter: hub.jitter })
    this.#forgetSignal = onAbort(options.signal, this.close)
  }

  readonly reconnect = (): void => {
    if (this.isOver) return
    if (this.#retries.isWaiting) this.#retries.retryNow()
    else this.#hub.reconnect()
  }

  /** This channel in a request. */
  get entry(): ChannelEntry {
    const cursor = this.buffer.cursor?.slice(0, MAX_CURSOR_LENGTH) ?? ''
    if (this.patienceMs > 0) return [this.#name, cursor, this.onEphemeral !== undefined, this.patienceMs]
    return this.onEphemeral ? [this.#name, cursor, true] : [this.#name, cursor]
  }

  get maxBufferSize(): number {
    return this.options.maxBufferSize
  }

  onMarker(marker: ChannelMarker, response: Omit<SseOpen, 'cursor'>): void {
    if (marker === 'open') {
      this.#openedAt = Math.min(this.#openedAt, now())
      this.onOpened({ ...response, cursor: this.buffer.cursor })
    } else if (marker === 'complete') this.end()
    else if (marker === 'refused') this.end(this.#error('channel_refused', 'refused'))
    else if (marker === 'failed') {
      this.patienceMs = nextPatienceMs(this.patienceMs)
      void this.#retry({ error: this.#error('channel_failed', 'could not open') })
    } else if (marker === 'end') void this.#retry({})
  }

  onBlock(id: string | undefined, event: string | undefined, data: string): void {
    if (id !== undefined || event === 'replay_complete') this.patienceMs = 0
    if (data.length > this.options.maxBufferSize) {
      this.reader.skip(id, event, data)
      return
    }
    this.#unreadLength = data.length + (this.buffer.dropRead() ? 0 : this.#unreadLength)
    this.#hasDelivered ||= id !== undefined && data !== ''
    const isBehind = this.#unreadLength > MAX_UNREAD_LENGTH + data.length
    this.readBlock(id && copyOf(id), event && copyOf(event), copyOf(data))
    if (isBehind && this.#isWanted) void this.#pauseUntilRead()
  }

  onTooLarge(id: string | undefined, event: string | undefined, data: string): void {
    this.reader.skip(id, event, data)
  }

  /** Called after the blocks that arrived together. */
  flush(): void {
    this.buffer.serveReaders()
  }

  onConnectionLost(): void {
    this.#openedAt = Infinity
    this.onDisconnected()
  }

  onConnectionRetry(retry: SseRetry): void {
    callSafely(() => this.options.onRetry?.(retry), 'onRetry')
  }

  /** The connection has ended for good. */
  onConnectionEnded(error: unknown): void {
    this.end(error)
  }

  protected onLastFrame(type: string, details: EndDetails): void {
    // The server has not failed it for lack of patience. Its snapshot may have timed out.
    this.patienceMs = 0
    const ending = endingOf(type, details, this.options.onEvicted)
    if (ending.isFinal) this.end()
    else void this.#retry(ending)
  }

  protected announcesReplayEnd(): boolean {
    return true
  }

  protected abandonConnection(): void {
    void this.#retry({})
  }

  protected release(): void {
    this.#forgetSignal()
    this.#stopped.abort()
    this.#hub.remove(this)
  }

  get #isWanted(): boolean {
    return !this.isOver && !this.#retries.isWaiting
  }

  async #pauseUntilRead(): Promise<void> {
    this.#hub.leave(this)
    // Readers that are waiting now must not count as having caught up.
    this.flush()
    await this.buffer.untilWanted()
    if (!this.isOver) this.#hub.join(this)
  }

  async #retry({ error, wasEvicted = false }: Partial<StreamEnding>): Promise<void> {
    if (!this.#isWanted) return
    const hasWorked = (!error || wasEvicted) && (this.#hasDelivered || now() - this.#openedAt >= WORKING_MS)
    this.#hasDelivered = false
    this.#hub.leave(this, hasWorked)
    this.onConnectionLost()
    this.#retries.schedule.retryMs = this.#hub.retryMs ?? this.options.retryMs
    const mayRetry = await this.#retries.wait({ error, hasWorked, wasEvicted }, this.#stopped.signal)
    if (!mayRetry) this.end(this.#error('channel_failed', 'exceeded maxRetries for', error))
    // An unread channel would otherwise grow by one connection's worth each time.
    else if (!this.isOver && this.#unreadLength > MAX_UNREAD_LENGTH) await this.#pauseUntilRead()
    else if (!this.isOver) this.#hub.join(this)
  }

  #error(code: 'channel_refused' | 'channel_failed', what: string, cause?: unknown): Error {
    const channel = this.#name
    return createError(code, `the server ${what} the channel ${JSON.stringify(channel)}`, { cause, channel })
  }
}

/** Starts over after the longest wait, so that a channel that never loads does not delay the others that long each time. */
function nextPatienceMs(patienceMs: number): number {
  if (patienceMs === MAX_PATIENCE_MS) return 0
  return Math.min(4 * (patienceMs || MIN_PATIENCE_MS), MAX_PATIENCE_MS)
}

/** The parser returns slices, each of which would keep a whole chunk of other channels' traffic in memory. */
function copyOf(text: string): string {
  return ` ${text}`.slice(1)
}
