/** The options of an event stream, and what its callbacks are given. */

import { checkSignal, option } from '../internal/check.ts'
import type { OptionNames } from '../internal/misspelled-options.ts'
import type { SseHttpError } from './errors.ts'
import { CONNECT_TIMEOUT_MS, NOT_FOUND_GRACE_MS } from './retry-policy.ts'

/** One block of an event stream, as a page's `EventSource` would hand it out. */
export interface SseBlock {
  /** The text of the block's own `id:` line; left out where it had none. */
  readonly id?: string
  /** `message` where the block names none. */
  readonly event: string
  readonly data: string
  /** The last id of the stream up to this block, its own included: resuming from it leaves no gap. */
  readonly cursor: string | undefined
}

/** A connection was opened. */
export interface SseOpen {
  /** The address of the response, after redirects. */
  readonly url: string
  readonly headers: Headers
  /** The last event id that was sent with the request. */
  readonly cursor: string | undefined
}

/** A connection was lost, or could not be made, and another one follows. */
export interface SseRetry {
  /** 1, 2, 3 … since the last connection that had worked. */
  readonly attempt: number
  /** Milliseconds until the next request. */
  readonly delayMs: number
  /**
   * An {@link SseHttpError} for a refusal, an error with the server's `code` for a `stream_error`, and otherwise the error of
   * `fetch` or of the body. Undefined where the body ended, as it does on some hosts when the connection breaks.
   */
  readonly error: unknown
}

export interface SseOptions {
  /**
   * Default: the platform's. Called as `fetch(url, init)`, for every connection. `init.headers` is a plain object: a wrapper that
   * adds to it with `{ ...init.headers }` keeps the cursor.
   */
  fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined
  /** Default `GET`, or `POST` where there is a body. */
  method?: string | undefined
  /**
   * The headers of every request, or a function that gives them for each one, so that a token can be renewed. The function may be
   * asynchronous: its time counts for `connectTimeoutMs`, and when it fails, the request has failed. The stream starts at a
   * `Last-Event-ID` among the headers unless `lastEventId` is given, and replaces it as it moves on. `Accept: text/event-stream`
   * is added where there is no `Accept`.
   */
  headers?: RequestInit['headers'] | (() => RequestInit['headers'] | Promise<RequestInit['headers']>)
  /** Sent with every request, so it cannot be a stream, which can be sent once only. */
  body?: Exclude<RequestInit['body'], null | ReadableStream> | undefined
  credentials?: RequestInit['credentials'] | undefined
  /** The cursor to start from: that of an earlier stream, or an integer ≥ 0. One line without NUL. */
  lastEventId?: number | string | undefined
  /**
   * The query parameter that carries the cursor, replaced or added. Default: the `Last-Event-ID` header. From a page to another
   * origin that header needs a preflight, so there `connectBus` uses the parameter `lastEventId`, which its servers read.
   */
  cursorParam?: string | undefined
  /** Ends the stream at once, as done. What was not read is dropped. */
  signal?: AbortSignal | undefined
  /**
   * The first delay after a failure, until the server says otherwise (`retry:`); default 3000 ms, 0 = always at once. The first
   * request after a connection that had worked comes within 500 ms, once in ten seconds.
   */
  retryMs?: number | undefined
  /** No delay is longer, except one that the server asks for with `Retry-After`, up to an hour; default 30,000 ms. */
  maxRetryMs?: number | undefined
  /** Requests in a row after the last connection that had worked; default `Infinity`. */
  maxRetries?: number | undefined
  /**
   * How long a 404 is retried once the stream has been open, since some proxies send it during a deploy; default 10,000 ms,
   * 0 = never. A 404 before the first connection is always final.
   */
  notFoundGraceMs?: number | undefined
  /** How long the head of a response may take; default 10,000 ms, 0 = no limit. */
  connectTimeoutMs?: number | undefined
  /**
   * How long a connection may bring nothing at all before it is given up, 0 = for ever. By default that follows the heartbeats of
   * the server: the connection is given up when they have stopped, after 19 s where one comes every 8 s. A server that sends none
   * may be quiet for ever.
   */
  idleTimeoutMs?: number | undefined
  /** After `client_evicted`, the stream reconnects from the last id (default), or ends as done. */
  onEvicted?: 'resume' | 'end' | undefined
  /**
   * Characters that the data of one block may have; default 33,554,432. A larger block is skipped, and the stream goes on.
   * `connectBus` puts a `state_resync_required` with the reason `too_large` in its place, `connectSse` calls `onError`.
   */
  maxBufferSize?: number | undefined
  /** Called for each connection, before its first block. */
  onOpen?: ((open: SseOpen) => void) | undefined
  /** Called before each delay. */
  onRetry?: ((retry: SseRetry) => void) | undefined
  /**
   * Called for each block that is skipped; the cursor moves on. `connectBus` skips blocks that are no frames, `connectSse` those
   * that are larger than `maxBufferSize`: then the error has the code `too_large`, and the data of the block is left out.
   */
  onError?: ((error: Error, block: SseBlock) => void) | undefined
}

export const SSE_OPTIONS: OptionNames<SseOptions> = {
  fetch: true,
  method: true,
  headers: true,
  body: true,
  credentials: true,
  lastEventId: true,
  cursorParam: true,
  signal: true,
  retryMs: true,
  maxRetryMs: true,
  maxRetries: true,
  notFoundGraceMs: true,
  connectTimeoutMs: true,
  idleTimeoutMs: true,
  onEvicted: true,
  maxBufferSize: true,
  onOpen: true,
  onRetry: true,
  onError: true,
}

export type StreamOptions = ReturnType<typeof checkStreamOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkStreamOptions(options: SseOptions) {
  const ms = (
    name: 'retryMs' | 'maxRetryMs' | 'connectTimeoutMs' | 'idleTimeoutMs' | 'maxRetries',
    fallback: number,
  ) => option(options, name, 'number', fallback, 0)
  const { signal } = options
  checkSignal(signal)
  const onEvicted = option(options, 'onEvicted', 'string', 'resume')
  if (!/^(resume|end)$/.test(onEvicted)) throw new RangeError("onEvicted must be 'resume' or 'end'")
  return {
    signal,
    onEvicted,
    retryMs: ms('retryMs', 3000),
    maxRetryMs: ms('maxRetryMs', 30_000),
    maxRetries: ms('maxRetries', Infinity),
    notFoundGraceMs: option(options, 'notFoundGraceMs', 'number', NOT_FOUND_GRACE_MS, 0),
    connectTimeoutMs: ms('connectTimeoutMs', CONNECT_TIMEOUT_MS) || Infinity,
    /** Undefined where the heartbeats of the server decide. */
    idleTimeoutMs: options.idleTimeoutMs === undefined ? undefined : ms('idleTimeoutMs', 0) || Infinity,
    maxBufferSize: option(options, 'maxBufferSize', 'number', 33_554_432),
    onOpen: option(options, 'onOpen', 'function'),
    onRetry: option(options, 'onRetry', 'function'),
    onError: option(options, 'onError', 'function'),
  }
}
