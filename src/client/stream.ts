/**
 * One event stream over as many connections as it takes.
 *
 * - *Connecting*: a request waits for its answer, or the stream waits before the next request.
 * - *Open*: the body is read, but only while a `next()` waits. What a reader does not take stays with the server, which can
 *   then tell that the reader is slow.
 * - *Over*: the server, the reader or too many failures ended the stream. What was read before may still be handed out.
 *
 * `#stop` is the only way to over. It leaves no timer, listener or socket.
 *
 * The bytes of a connection go through a `BlockParser`. A `BlockReader` makes values of the blocks, and puts them into the
 * `FrameBuffer`, from which `next()` takes them.
 */

import { asyncDispose } from '../util/dispose.ts'
import { onAbort } from '../util/on-abort.ts'
import { type BlockHandler, BlockParser } from './block-parser.ts'
import { onBrowserWake, type WakeReason } from './browser-wake.ts'
import { callSafely } from './call-safely.ts'
import { type EndDetails, SseConnection } from './connection.ts'
import { SseHttpError } from './errors.ts'
import { FrameBuffer } from './frame-buffer.ts'
import { checkStreamOptions, type SseBlock, type SseOptions, type StreamOptions } from './options.ts'
import { onPathAlive } from './path-probe.ts'
import { StreamRequests } from './requests.ts'
import { RetryPolicy } from './retry-policy.ts'

/**
 * A stream that resumes after disconnects. Exiting the loop closes it and releases all timers, listeners and sockets.
 */
export interface SseStream<T> extends AsyncIterableIterator<T, undefined> {
  next(): Promise<IteratorResult<T, undefined>>
  /** Ends the stream, drops unread data and settles immediately. */
  return(value?: unknown): Promise<IteratorResult<T, undefined>>
  /** Ends the stream like `return`, and rejects with `error`. */
  throw(error?: unknown): Promise<IteratorResult<T, undefined>>
  [Symbol.asyncIterator](): SseStream<T>
  [Symbol.asyncDispose](): Promise<void>
  /** Closes the stream like `return`. Pending reads resolve as done. */
  close(): void
  /**
   * Reconnects now from the last ID, skipping the retry delay or dropping the current connection. Does nothing if a
   * request started less than a second ago or the stream is closed.
   *
   * In browsers, this happens automatically when the network returns. When the page becomes visible, the stream skips
   * the retry delay and drops a connection that has missed a heartbeat.
   */
  reconnect(): void
  /** 0: connecting or waiting to retry. 1: open. 2: closed, though buffered data may still be delivered. */
  readonly readyState: 0 | 1 | 2
  /** The last delivered ID. Pass it as `lastEventId` to resume without a gap. */
  readonly cursor: string | undefined
}

/** The reports of a block reader to its stream, beside the values that it puts into the buffer. */
export interface BlockReports {
  /** The server said why it ends. Nothing more is read on this connection. */
  onLastFrame(type: string, details: EndDetails): void
  /** A block was skipped. */
  onUnreadable(error: Error, block: SseBlock): void
  /** Nothing more is read on this connection. The next one begins without a cursor. */
  startOver(): void
}

/** Turns the blocks of a stream into its values. */
export interface BlockReader {
  /** Takes a block with an id or with data. A cursor block is called `cursor` and has no data. */
  read(id: string | undefined, event: string | undefined, data: string): void
  /** Takes a block that has more data than `maxBufferSize`. `data` may be its beginning only. */
  skip(id: string | undefined, event: string | undefined, data: string): void
  /** The connection is over, and another one will follow. */
  onCut?(): void
}

export interface StreamKind<T> {
  /** The server is one of this package: it reads a cursor from the query, and sends heartbeats unless it says otherwise. */
  readonly isBus: boolean
  /** Whether `notFoundGraceMs` applies. It does not for a protocol in which 404 has a meaning of its own. */
  readonly hasNotFoundGrace?: boolean
  createReader(buffer: FrameBuffer<T>, reports: BlockReports): BlockReader
}

/** The query parameter from which servers of this package take a cursor by default. */
const BUS_CURSOR_PARAM = 'lastEventId'

export class ResumingStream<T> implements SseStream<T> {
  readonly #options: StreamOptions
  readonly #requests: StreamRequests
  readonly #isBus: boolean
  readonly #buffer: FrameBuffer<T>
  readonly #reader: BlockReader
  readonly #retries: RetryPolicy
  #readyState: SseStream<T>['readyState'] = 0
  /** The present connection, or the one that was lost last. */
  #connection: SseConnection | undefined
  readonly #stopped = new AbortController()
  #forgetSignal = () => {}
  #forgetBrowser = () => {}

  /** Throws `TypeError` or `RangeError` naming the option. */
  constructor(
    url: string | URL,
    options: SseOptions,
    { isBus, hasNotFoundGrace, createReader }: StreamKind<T>,
  ) {
    this.#options = checkStreamOptions(options)
    this.#requests = new StreamRequests(url, options, isBus ? BUS_CURSOR_PARAM : undefined)
    this.#isBus = isBus
    this.#retries = new RetryPolicy(
      hasNotFoundGrace ? this.#options : { ...this.#options, notFoundGraceMs: 0 },
    )
    this.#buffer = new FrameBuffer<T>(this.#requests.startCursor)
    this.#reader = createReader(this.#buffer, {
      onLastFrame: (type, details) => this.#connection?.endWith(type, details),
      onUnreadable: (error, block) => callSafely(() => this.#options.onError?.(error, block)),
      startOver: () => {
        this.#buffer.cursor = undefined
        if (this.#connection) this.#connection.hasEnded = true
      },
    })
    this.#forgetSignal = onAbort(this.#options.signal, this.close)
    if (this.#isOver) return
    this.#forgetBrowser = onBrowserWake((reason) => this.#onBrowserWake(reason))
    void this.#run()
  }

  get readyState(): SseStream<T>['readyState'] {
    return this.#readyState
  }

  get cursor(): string | undefined {
    return this.#buffer.readCursor
  }

  next(): Promise<IteratorResult<T, undefined>> {
    return this.#buffer.next()
  }

  // This and `reconnect` are properties, so that they can be given away as callbacks.
  readonly close = (): void => {
    this.#buffer.discard()
    this.#stop()
  }

  readonly reconnect = (): void => {
    this.#retries.retryNow()
    if (this.#retries.isWaiting) return
    // Several reasons to reconnect may come together, so a request that has just left is left alone.
    if (this.#readyState === 1 || this.#connection?.isSilent) {
      this.#connection?.replace()
      this.#buffer.interrupt()
    }
  }

  async return(value?: unknown): Promise<IteratorResult<T, undefined>> {
    this.close()
    return { done: true, value: value as undefined }
  }

  async throw(error?: unknown): Promise<IteratorResult<T, undefined>> {
    this.close()
    throw error
  }

  async [asyncDispose](): Promise<void> {
    this.close()
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  get #isOver(): boolean {
    return this.#readyState === 2
  }

  /** Ends the stream. What was read may still be handed out, then the error. */
  #end(error?: unknown): void {
    this.#buffer.end(error)
    this.#stop()
  }

  #stop(): void {
    this.#readyState = 2
    this.#forgetSignal()
    this.#forgetBrowser()
    this.#connection?.cut()
    this.#stopped.abort()
  }

  /** Connects, reads and waits, until the stream is over. */
  async #run(): Promise<void> {
    while (!this.#isOver) {
      const connection = new SseConnection(this.#requests, this.#options, this.#isBus)
      this.#connection = connection
      let error: unknown
      try {
        await this.#read(connection)
      } catch (reason) {
        error = reason
      }
      connection.cut()
      if (this.#isOver) return
      this.#readyState = 0
      if (connection.isFinal) return this.#end(error)
      this.#reader.onCut?.()
      if (connection.wasOpen) this.#retries.schedule.isPathInDoubt = connection.wentSilent
      if (!connection.isReplaced) await this.#pause(connection, error ?? connection.endError)
    }
  }

  /** Reads a connection to its end. Rejects where it fails. */
  async #read(connection: SseConnection): Promise<void> {
    const { onOpen, maxBufferSize } = this.#options
    const { cursor } = this.#buffer
    const stopProbe = this.#probePathOf(connection)
    const response = await connection.open(cursor, this.#retries).finally(stopProbe)
    if (!response || this.#isOver) return
    this.#readyState = 1
    callSafely(() => onOpen?.({ url: connection.url, headers: response.headers, cursor }))
    const parser = new BlockParser(this.#handlerFor(connection), maxBufferSize)
    while (!connection.hasEnded && !this.#isOver) {
      await this.#buffer.untilWanted()
      const bytes = await connection.read()
      if (!bytes) return
      parser.feed(bytes)
      this.#buffer.serveReaders()
    }
  }

  /** The request may get lost on a path that is in doubt. Another one is sent as soon as the server can be reached. */
  #probePathOf(connection: SseConnection): () => void {
    // Another server may take a HEAD for a GET, and begin to work for it.
    const mayProbe = this.#isBus && this.#requests.canBeProbed
    if (!mayProbe || !this.#retries.schedule.isPathInDoubt) return () => {}
    return onPathAlive(this.#requests.url, () => {
      this.#retries.schedule.isPathInDoubt = false
      connection.replace()
    })
  }

  #handlerFor(connection: SseConnection): BlockHandler {
    // The stream or its connection may end in the middle of a chunk.
    const isReading = () => this.#readyState === 1 && !connection.hasEnded
    return {
      onBlock: (id, event, data) => {
        if (!isReading()) return
        if (id && (data || event !== 'cursor')) connection.hasDelivered = true
        else if (event && !id) connection.heartbeat.onEvent(event)
        this.#reader.read(id, event, data)
      },
      onTooLarge: (id, event, data) => {
        if (isReading()) this.#reader.skip(id, event, data)
      },
      onComment: (comment) => connection.heartbeat.onComment(comment),
      // With 0 the stream would come back at once however often the server fails. Only the caller may ask for that.
      onRetry: (ms) => {
        this.#retries.schedule.retryMs = ms || 1
      },
    }
  }

  /** Waits before the next request, or ends the stream where there were too many. */
  async #pause(connection: SseConnection, error: unknown): Promise<void> {
    const { hasWorked, wasEvicted, retryAfterMs, status, url } = connection
    const failure = { error, hasWorked, wasEvicted, retryAfterMs, status }
    if ((await this.#retries.wait(failure, this.#stopped.signal)) || this.#isOver) return
    this.#end(
      error instanceof SseHttpError ? error : new SseHttpError('maxRetries exceeded', status, url, '', error),
    )
  }

  /** Connects again where the connection may have died unnoticed. */
  #onBrowserWake(reason: WakeReason): void {
    // Users change between pages all the time. That must not repeat a POST which costs money, nor cut a healthy connection.
    const maySendAgain = this.#isBus || this.#requests.isSafe
    const isOpen = this.#readyState === 1
    const mayBeDead = !isOpen || reason === 'online' || this.#connection?.isOverdue
    if (!this.#retries.isWaiting && maySendAgain && mayBeDead) this.reconnect()
  }
}
