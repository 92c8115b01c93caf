/* The options of an event stream, and what its callbacks are given. */

import type { AnyEvents, EphemeralOf, EventOf } from '../core/event.ts'
import { bindContext } from '../util/async-context.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { CONNECT_TIMEOUT_MS, NOT_FOUND_GRACE_MS, type SseRetry } from './retry-policy.ts'

/** One SSE block, as `EventSource` would dispatch it. */
export interface SseBlock {
  /** The text of the block's own `id:` line; omitted if it had none. */
  readonly id?: string
  /** The event name, or `message` if the block has none. */
  readonly event: string
  readonly data: string
  /** The last ID of the stream up to this block, its own included: resuming from it leaves no gap. */
  readonly cursor: string | undefined
}

/** A connection was opened. */
export interface SseOpen {
  /** The URL of the response, after redirects. */
  readonly url: string
  readonly headers: Headers
  /** The last event ID that was sent with the request. */
  readonly cursor: string | undefined
}

export interface SseOptions {
  /**
   * Default: the platform's. Called as `fetch(url, init)`, for every connection. `init.headers` is a plain object: a wrapper that
   * adds to it with `{ ...init.headers }` keeps the cursor.
   */
  fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined
  /** Default `GET`, or `POST` if there is a body. */
  method?: string | undefined
  /**
   * Request headers, or a function called before each request, for example to refresh a token. An async function counts
   * toward `connectTimeoutMs`, and its failure fails the request. A `Last-Event-ID` header sets the initial cursor
   * unless `lastEventId` is set, and is updated as the stream advances. `Accept` defaults to `text/event-stream`.
   */
  headers?: RequestInit['headers'] | (() => RequestInit['headers'] | Promise<RequestInit['headers']>)
  /** The request body. It is resent on every reconnect, so it cannot be a stream. */
  body?: Exclude<RequestInit['body'], null | ReadableStream> | undefined
  credentials?: RequestInit['credentials'] | undefined
  /** The cursor to start from: that of an earlier stream, or an integer ≥ 0. One line without NUL. */
  lastEventId?: number | string | undefined
  /**
   * Sends the cursor in this query parameter, replacing any existing value. Default: the `Last-Event-ID` header. For
   * cross-origin requests, `connectBus` defaults to the `lastEventId` parameter to avoid a CORS preflight.
   */
  cursorParam?: string | undefined
  /** Aborting completes the stream immediately, without an error, and discards unread data. */
  signal?: AbortSignal | undefined
  /**
   * Initial retry delay, until the server sends `retry:`. Default: 3000 ms; 0 always retries immediately. The first
   * retry after a successful connection happens within 500 ms, at most once every ten seconds.
   */
  retryMs?: number | undefined
  /** Maximum retry delay. Default: 30,000 ms. `Retry-After` can extend it to one hour. */
  maxRetryMs?: number | undefined
  /** Maximum consecutive retries since the last successful connection. Default: `Infinity`. */
  maxRetries?: number | undefined
  /**
   * How long a 404 is retried once the stream has been open, since some proxies send it during a deploy; default 10,000 ms,
   * 0 = never. A 404 before the first connection is always final.
   */
  notFoundGraceMs?: number | undefined
  /**
   * How long to wait for response headers. Default: 10,000 ms; 0 disables the timeout. A poll that follows one that timed out gets
   * up to 70 seconds more, since a proxy may hold it until a slow snapshot has loaded.
   */
  connectTimeoutMs?: number | undefined
  /**
   * Reconnects after this many milliseconds without data; 0 disables the timeout. Default: derived from the server's
   * heartbeat interval (19 s for an 8 s interval), or no timeout if the server sends no heartbeats.
   */
  idleTimeoutMs?: number | undefined
  /** After `client_evicted`, the stream reconnects from the last ID (default), or completes. */
  onEvicted?: 'resume' | 'end' | undefined
  /**
   * Maximum characters of data per block. Default: 33,554,432. Larger blocks are skipped: `connectBus` yields
   * `state_resync_required` with the reason `too_large`, and `connectSse` calls `onError`.
   */
  maxBufferSize?: number | undefined
  /** Called for each connection, before its first block. */
  onOpen?: ((open: SseOpen) => void) | undefined
  /** Called before each delay. */
  onRetry?: ((retry: SseRetry) => void) | undefined
  /**
   * Called for each skipped block; the cursor still advances. `connectBus` skips invalid frames. `connectSse` skips
   * blocks larger than `maxBufferSize`, with the error code `too_large` and the block's data omitted.
   */
  onError?: ((error: Error, block: SseBlock) => void) | undefined
}

/** The options of `connectBus` and `createStore`. */
export interface ConnectBusOptions<Event = EventOf<AnyEvents>> extends SseOptions {
  /**
   * Receives the events of `publishEphemeral`, in no particular order relative to the frames. They are dropped while the
   * stream is disconnected, between polls, and while nobody reads it. Exceptions are ignored.
   */
  onEphemeral?: ((event: EphemeralOf<Event>) => void) | undefined
  /**
   * `true` always uses long polling, and `false` never does. By default, the stream falls back to it when a request times out,
   * as behind a proxy that buffers responses, and streams again as soon as that works. GET only.
   */
  longPolling?: boolean | undefined
  /**
   * In a browser over HTTP/1.1, only three streams per origin stay connected across all tabs, and the others poll about once
   * a second. A frozen or cached page disconnects until it is back. `false` turns this off for the stream. Default: true.
   * GET only.
   */
  limitConnections?: boolean | undefined
}

/** The options that make up a request. `StreamRequests` checks those without a type. */
const REQUEST_RULES = {
  fetch: { type: 'function' },
  method: { type: 'string' },
  headers: {},
  body: {},
  credentials: { type: 'string' },
  lastEventId: {},
  cursorParam: { type: 'string' },
} as const satisfies Partial<OptionRules<SseOptions>>

const STREAM_RULES = {
  signal: { type: 'AbortSignal' },
  retryMs: { type: 'number', min: 0, default: 3000 },
  maxRetryMs: { type: 'number', min: 0, default: 30_000 },
  maxRetries: { type: 'number', min: 0, default: Infinity },
  notFoundGraceMs: { type: 'number', min: 0, default: NOT_FOUND_GRACE_MS },
  connectTimeoutMs: { type: 'number', min: 0, default: CONNECT_TIMEOUT_MS },
  idleTimeoutMs: { type: 'number', min: 0 },
  onEvicted: { type: 'string', oneOf: ['resume', 'end'], default: 'resume' },
  maxBufferSize: { type: 'number', default: 33_554_432 },
  onOpen: { type: 'function' },
  onRetry: { type: 'function' },
  onError: { type: 'function' },
} as const satisfies OptionRules<Omit<SseOptions, keyof typeof REQUEST_RULES>>

const BUS_RULES = {
  onEphemeral: { type: 'function' },
  longPolling: { type: 'boolean' },
  limitConnections: { type: 'boolean', default: true },
} as const satisfies OptionRules<Omit<ConnectBusOptions, keyof SseOptions>>

// Bundlers cannot drop an object with a spread.
export const SSE_OPTIONS = /* @__PURE__ */ Object.assign({}, REQUEST_RULES, STREAM_RULES)
export const BUS_STREAM_OPTIONS = /* @__PURE__ */ Object.assign({}, SSE_OPTIONS, BUS_RULES)

/** The functions below warn of no misspellings. Only the public function knows which options it takes. */
const NO_SUGGESTIONS = {}

/** Throws `TypeError` naming the option. */
export function checkRequestOptions(options: SseOptions) {
  return readOptions(options, REQUEST_RULES, NO_SUGGESTIONS)
}

/** Checks what `ConnectBusOptions` adds. Throws `TypeError` naming the option. */
export function checkBusStreamOptions(options: ConnectBusOptions) {
  const checked = readOptions(options, BUS_RULES, NO_SUGGESTIONS)
  return { ...checked, onEphemeral: bindContext(checked.onEphemeral) }
}

export type StreamOptions = ReturnType<typeof checkStreamOptions>

/** Binds the callbacks to the caller's async context. Throws `TypeError` or `RangeError` naming the option. */
export function checkStreamOptions(options: SseOptions) {
  const checked = readOptions(options, STREAM_RULES, NO_SUGGESTIONS)
  return {
    ...checked,
    connectTimeoutMs: checked.connectTimeoutMs || Infinity,
    /** Undefined where the heartbeats of the server decide. */
    idleTimeoutMs: checked.idleTimeoutMs === 0 ? Infinity : checked.idleTimeoutMs,
    onOpen: bindContext(checked.onOpen),
    onRetry: bindContext(checked.onRetry),
    onError: bindContext(checked.onError),
  }
}
