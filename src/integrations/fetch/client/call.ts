/*
 * The lifetime of one call of `resumingFetch`.
 *
 * The call *ends* for its caller when the body is complete, fails, or is aborted. It is *closed* when its connection is dropped and
 * `stop()` no longer reaches it. After an abort, that can be a moment later.
 */

import { abortError, abortReason, throwIfAborted } from '../../../client/http/abort.ts'
import type { Exchange } from '../../../client/http/exchange.ts'
import { CONNECT_TIMEOUT_MS } from '../../../client/retry/retry-policy.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { after, sleep } from '../../../util/timer.ts'
import { firstResponse } from './first-response.ts'
import type { Settings } from './options.ts'
import type { RunRequests } from './requests.ts'
import { responseWith } from './response.ts'
import { RunReader } from './run-reader.ts'
import { sendStop } from './send-stop.ts'
import { listenWeakly } from './weak-listener.ts'

/** What all calls of one `resumingFetch` know about a method and URL. */
export interface Endpoint {
  /** Undefined until its first successful response. */
  isResumable?: boolean
  /** Calls that have not ended. */
  calls: number
}

/** The functions that `stop()` calls. */
type Stoppers = Set<() => Promise<void> | undefined>

/** An aborted GET sends no stop if the client joins again within this time, as `resumeStream()` of the AI SDK does. */
const REJOIN_MS = 100
/** A larger body may still be uploading, and an abort must interrupt that. */
const MAX_LINGERING_BODY_BYTES = 65_536

export class Call {
  readonly #requests: RunRequests
  readonly #endpoint: Endpoint
  readonly #settings: Settings
  readonly #closed = new AbortController()
  /** Settles when the first response has been handled. Undefined until the request is sent. */
  #opening: Promise<Response> | undefined
  #reader: RunReader | undefined
  #stopping: Promise<void> | undefined
  #hasEnded = false
  /** Rejects the call, and later errors the body. */
  #fail: (reason: unknown) => void = () => {}
  readonly #forgetSignal: () => void

  /** Throws if the caller's signal has aborted. */
  constructor(requests: RunRequests, endpoint: Endpoint, settings: Settings, stoppers: Stoppers) {
    const { signal } = requests
    throwIfAborted(signal)
    this.#requests = requests
    this.#endpoint = endpoint
    this.#settings = settings
    endpoint.calls++
    this.#forgetSignal = onAbort(signal, () => this.#onAbort(abortReason(signal as AbortSignal)))
    onAbort(this.#closed.signal, addStopper(this, stoppers))
  }

  start(): Promise<Response> {
    return new Promise((resolve, reject) => {
      this.#fail = reject
      const open = (): Promise<Response> => {
        this.#opening = this.#open()
        return this.#opening
      }
      const response = this.#requests.bufferBody()?.then(open) ?? open()
      response.then(resolve, (error) => {
        reject(error)
        this.#close()
      })
    })
  }

  stop(): Promise<void> {
    this.#fail(abortError('The run was stopped', 'run_stopped'))
    this.#end()
    this.#stopping ??= this.#stopRun(false)
    return this.#stopping
  }

  get #isResumable(): boolean {
    return this.#endpoint.isResumable ?? this.#settings.assumeResumable
  }

  async #open(): Promise<Response> {
    if (this.#hasEnded) throw abortError()
    const requests = this.#requests
    const { signal } = this.#closed
    const reply = await firstResponse(requests, this.#isResumable, this.#settings, signal)
    const response = reply.response as Response
    // An error passes through `resumable` untouched, and a redirected response is another endpoint's.
    if (response.ok && !response.redirected) this.#endpoint.isResumable ||= reply.isOurs === true
    if (reply.runId) requests.bindTo(reply.runId, response)
    if (this.#hasEnded) reply.exchange.cut()
    else if (reply.runId) {
      this.#reader = new RunReader(reply.exchange, requests, this.#settings, signal)
      return responseWith(this.#streamOf(this.#reader), response)
    } else {
      this.#close()
      passThrough(response, reply.exchange, requests.signal)
    }
    return response
  }

  #streamOf(reader: RunReader): ReadableStream<Uint8Array> {
    return new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#fail = (reason) => controller.error(reason)
        },
        pull: async (controller) => {
          try {
            const bytes = await reader.read()
            if (this.#hasEnded) return
            if (bytes) return controller.enqueue(bytes)
            controller.close()
          } catch (error) {
            controller.error(error)
          }
          this.#close()
        },
        cancel: (reason) => this.#onAbort(reason),
      },
      { highWaterMark: 0 },
    )
  }

  #onAbort(reason: unknown): void {
    this.#fail(reason)
    this.#end()
    if (this.#settings.onAbort === 'stop') this.#stopping ??= this.#stopRun(this.#requests.method === 'GET')
    else {
      // A click handler may abort first and call `stop()` second.
      after(0, () => {
        if (!this.#stopping) this.#close()
      })
    }
  }

  async #stopRun(mayRejoin: boolean): Promise<void> {
    const requests = this.#requests
    const wasSent = this.#opening !== undefined
    if (!requests.runId && !this.#isResumable) await this.#lingerForHeaders()
    this.#close()
    const decoder = this.#reader?.decoder
    if (!wasSent || decoder?.isComplete || decoder?.hasDeliveredDone) return
    // A foreign server would take the stop for a second request.
    if (!requests.runId && !this.#isResumable) return
    if (mayRejoin) {
      await sleep(REJOIN_MS)
      if (this.#endpoint.calls > 0) return
    }
    await sendStop(requests, this.#settings)
  }

  /** Keeps the first request to a URL open for a while: only its response tells whether there is a run to stop. */
  async #lingerForHeaders(): Promise<void> {
    if (this.#endpoint.isResumable === false || this.#requests.bodyBytes > MAX_LINGERING_BODY_BYTES) return
    const stopTimer = after(
      Math.min(this.#settings.connectTimeoutMs, CONNECT_TIMEOUT_MS),
      () => this.#close(),
      'awaited',
    )
    await this.#opening?.catch(() => {})
    stopTimer()
  }

  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#endpoint.calls--
    this.#forgetSignal()
  }

  #close(): void {
    this.#end()
    this.#closed.abort()
  }
}

/** The returned function removes the call again. */
function addStopper(call: Call, stoppers: Stoppers): () => void {
  const add = (stopper: () => Promise<void> | undefined): (() => void) => {
    stoppers.add(stopper)
    return () => stoppers.delete(stopper)
  }
  return listenWeakly(call, add, (alive) => alive.stop())
}

/** Keeps an exchange alive for as long as its body can be read. */
const exchangeOfBody = /* @__PURE__ */ new WeakMap<object, Exchange>()

/** As with `fetch`, the caller's signal still aborts the body of a response that is returned unchanged. */
function passThrough(response: Response, exchange: Exchange, signal: AbortSignal | undefined): void {
  exchange.release()
  if (!signal || !response.body) return
  exchangeOfBody.set(response.body, exchange)
  listenWeakly(
    exchange,
    (listener) => onAbort(signal, listener),
    (alive) => alive.cut(signal.reason),
  )
}
