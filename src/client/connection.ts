/**
 * One connection of a stream: a request, the head of its answer, and the bytes after it, each within its time limit.
 *
 * When it is over, the connection knows how it went. The stream decides by that whether and when to connect again.
 */

import { Exchange } from './exchange.ts'
import { HeartbeatMonitor } from './heartbeat.ts'
import type { StreamOptions } from './options.ts'
import { readRefusal, whyNoEventStream } from './refusal.ts'
import type { StreamRequests } from './requests.ts'
import type { RetryPolicy } from './retry-policy.ts'

/** The data of the last frame of a connection, which says why it ends. It may hold anything. */
export interface EndDetails {
  readonly code?: unknown
  readonly error?: unknown
  readonly reason?: unknown
}

/** Whether a frame without an id is the last one of its connection. */
export function isLastFrame(type: string): boolean {
  return type === 'client_evicted' || type === 'stream_error' || type === 'stream_ended'
}

/** A connection that was open for this long has worked. */
const WORKING_MS = 1000

/** A request that was sent less than this long ago is probably being answered. */
const SILENT_MS = 1000

/** A page that becomes visible waits no longer for a heartbeat that is late by a quarter of the interval. */
export const OVERDUE_INTERVALS = 1.25

export class SseConnection {
  readonly heartbeat: HeartbeatMonitor
  /** The address of the response, after redirects. */
  url: string
  /** The status of the response; 0 where there was none. */
  status = 0
  /** The server wants no further request, or would refuse it as it refused this one. */
  isFinal = false
  /** An event was delivered. */
  hasDelivered = false
  /** The shortest delay that the server asked for. */
  retryAfterMs = 0
  /** Another connection is to follow at once. */
  isReplaced = false
  /** The last frame was read. */
  hasEnded = false
  wasEvicted = false
  /** The reason that the last frame gave, unless the stream ends with it as done. */
  endError: Error | undefined
  readonly #exchange = new Exchange()
  readonly #requests: StreamRequests
  readonly #options: StreamOptions
  #openedAt = Infinity
  /** By the wall clock, since timers and other clocks may stand still while a machine sleeps. */
  #waitingSince = Date.now()

  constructor(requests: StreamRequests, options: StreamOptions, isBus: boolean) {
    this.#requests = requests
    this.#options = options
    this.url = requests.url
    this.heartbeat = new HeartbeatMonitor(isBus)
  }

  /** It delivered an event or stood for a second, and the server did not end it with an error. */
  get hasWorked(): boolean {
    if (this.endError && !this.wasEvicted) return false
    return this.hasDelivered || performance.now() - this.#openedAt >= WORKING_MS
  }

  get wasOpen(): boolean {
    return this.#openedAt < Infinity
  }

  /** It was open, and was given up because nothing came, or because it may have died. */
  get wentSilent(): boolean {
    return this.wasOpen && (this.isReplaced || this.#exchange.hasTimedOut)
  }

  /** Nothing came for `SILENT_MS`. */
  get isSilent(): boolean {
    return Date.now() - this.#waitingSince >= SILENT_MS
  }

  /** The next heartbeat should have come. */
  get isOverdue(): boolean {
    return Date.now() - this.#waitingSince >= OVERDUE_INTERVALS * this.heartbeat.intervalMs
  }

  /**
   * Asks for what comes after the cursor. Resolves with the head of an event stream, or with undefined where the server has nothing
   * more (204). Rejects with `SseHttpError` for any other answer.
   */
  async open(cursor: string | undefined, retries: RetryPolicy): Promise<Response | undefined> {
    const exchange = this.#exchange
    exchange.limitTo(this.#options.connectTimeoutMs, 'no response within connectTimeoutMs')
    const response = await exchange.open((signal) => this.#requests.send(cursor, signal))
    this.status = response.status
    this.url = response.url || this.url
    if (response.status === 204) {
      this.isFinal = true
      return undefined
    }
    const objection = whyNoEventStream(response)
    if (objection !== undefined) {
      const refusal = await readRefusal(objection, response, this.url, exchange)
      this.isFinal = retries.isFinal(response.status)
      this.retryAfterMs = refusal.retryAfterMs
      throw refusal.error
    }
    exchange.stopTimer()
    retries.onConnected()
    this.#openedAt = performance.now()
    return response
  }

  /** The next bytes, or undefined at the end of the body. Rejects when the silence lasts too long. */
  read(): Promise<Uint8Array | undefined> {
    const { idleTimeoutMs } = this.#options
    if (idleTimeoutMs !== undefined) {
      this.#exchange.limitTo(idleTimeoutMs, 'no data received within idleTimeoutMs')
    } else this.#exchange.limitTo(this.heartbeat.limitMs, 'the server stopped sending heartbeats')
    this.#waitingSince = Date.now()
    return this.#exchange.read()
  }

  /** Takes the frame with which the server says why it ends the connection. */
  endWith(type: string, { code, error, reason }: EndDetails): void {
    this.hasEnded = true
    this.wasEvicted = type === 'client_evicted'
    this.isFinal = this.wasEvicted
      ? this.#options.onEvicted === 'end'
      : type === 'stream_ended' || code === 'gone' || code === 'session_taken_over'
    if (this.isFinal) return
    const details = error ?? reason
    // Not all that JSON can say can be made into text.
    const message = typeof details === 'string' ? `${type}: ${details}` : type
    this.endError = Object.assign(new Error(message), { code })
  }

  /** Ends the connection. Calls of `open` and `read` that wait reject. */
  cut(): void {
    this.#exchange.cut()
  }

  /** Ends the connection for another one that follows at once. */
  replace(): void {
    this.isReplaced = true
    this.cut()
  }
}
