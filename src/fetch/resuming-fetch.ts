/**
 * The client's end: a `fetch` whose answers survive cuts.
 *
 * A call asks for the head first, like any `fetch`. If the answer is not from `resumable`, it is returned as it is. Otherwise
 * the body is read over as many connections as it takes, each after the last byte, until the end mark has come.
 */

import { endMark, KEY_HEADER, RUN_HEADER, type Verb } from './wire.ts'

export interface ResumingFetchOptions {
  /** Sends the requests. Default: the global `fetch`, looked up for each request. */
  fetch?: typeof fetch | undefined
  /** Milliseconds without any success until the body fails with the last error, default 120,000. */
  giveUpMs?: number | undefined
}

type CallInit = Omit<RequestInit, 'body' | 'headers' | 'signal'> & {
  readonly method: string
  readonly headers: Headers
  readonly signal: AbortSignal | null
  body: BodyInit | null
}

type BodyReader = ReadableStreamDefaultReader<Uint8Array>

/** Facts about a URL that all calls of one `resumingFetch` share. */
interface Endpoint {
  /** Whether it answers as `resumable` does; undefined while that is not known. */
  isOurs?: boolean
  /** Calls that are not over. */
  calls: number
}

const SIGN = /; resumable=(\w+)/
/** A connection that brought nothing for so long may be dead, and is replaced. */
const IDLE_TIMEOUT_MS = 15_000
const MAX_DELAY_MS = 5000
/**
 * How long the stop of a joined answer waits. If the client joins again meanwhile, as `resumeStream()` of the AI SDK does, no stop is
 * sent.
 */
const REJOIN_MS = 100
const STOP_RETRY_MS = 1000
/** Bounds the memory for URLs that are requested once. */
const MAX_ENDPOINTS = 1000

/**
 * Makes a `fetch` for endpoints of one's own, to be given to any client library as its `fetch`.
 *
 * Each POST gets an `Idempotency-Key`, unless it has one, and its answer goes on after the last byte when a connection breaks
 * or brings nothing for 15 seconds. An abort, or `cancel()` of the body, stops the run on the server. Where the missing
 * bytes cannot be had, the body fails with an error whose `code` says why: `run_unknown`, `bytes_gone`, `run_failed`,
 * `run_stopped` or `writer_lost`. Against any other server it is an ordinary `fetch`.
 */
export function resumingFetch(options: ResumingFetchOptions = {}): typeof fetch {
  const { fetch: send = (...request) => fetch(...request), giveUpMs = 120_000 } = options
  // Not with the shared checks, which would make this a tenth larger for a page.
  if (typeof send !== 'function') throw new TypeError('fetch must be a function')
  if (typeof giveUpMs !== 'number') throw new TypeError('giveUpMs must be a number')
  if (!(giveUpMs >= 0)) throw new RangeError('giveUpMs must be 0 or more')
  const endpoints = new Map<string, Endpoint>()
  return async (input, init) => {
    const request = (input as Request).headers ? (input as Request) : undefined
    const method = (init?.method ?? request?.method ?? 'GET').toUpperCase()
    const signal = init?.signal ?? request?.signal ?? null
    if (!/^(GET|POST)$/.test(method)) return send(input, init)
    // Read only once, since a later attempt may have to send it again. A blob, since Node cannot follow a redirect with a buffer.
    const body = init?.body ?? (request && method === 'POST' ? await request.blob() : null)
    signal?.throwIfAborted()
    const headers = new Headers(init?.headers ?? request?.headers)
    const name = `${method} ${request?.url ?? input}`
    const endpoint = endpoints.get(name) ?? { calls: 0 }
    if (endpoints.size > MAX_ENDPOINTS) endpoints.clear()
    endpoints.set(name, endpoint)
    const whole = { ...init, method, headers, body, signal }
    return new Call((attempt) => send(input, attempt), whole, endpoint, giveUpMs).start()
  }
}

/** One call of the `fetch`, and the connections that it takes. */
class Call {
  readonly #fetch: (attempt: RequestInit) => Promise<Response>
  readonly #init: CallInit
  readonly #endpoint: Endpoint
  /** 128 random bits. Not `randomUUID`, which pages on plain http do not have. */
  readonly #digits = crypto.getRandomValues(new BigUint64Array(2)).join('')
  readonly #mark = endMark(this.#digits)
  readonly #giveUpMs: number
  /** Aborts when the call is over: the answer is complete, has failed, or was cancelled. */
  readonly #over = new AbortController()
  #runId = ''
  #connection!: AbortController
  #reader: BodyReader | undefined
  /** Bytes that were handed out. */
  #offset = 0
  /** How many bytes of this connection are still to be skipped: those that were handed out before, or the mark of a part. */
  #repeated = 0
  /** Bytes that may be the beginning of the end mark. */
  #held: number[] = []
  /** The last characters that were handed out. */
  #lastText = ''
  #failures = 0
  #failedAt = 0
  /** How long attempts have failed, without the time in which the device slept. */
  #failingMs = 0
  /** Ends the wait for the next attempt. */
  #goOn: (() => void) | undefined
  #controller: ReadableStreamDefaultController<Uint8Array> | undefined

  constructor(
    fetch: (attempt: RequestInit) => Promise<Response>,
    init: CallInit,
    endpoint: Endpoint,
    giveUpMs: number,
  ) {
    this.#fetch = fetch
    this.#init = init
    this.#endpoint = endpoint
    this.#giveUpMs = giveUpMs
    endpoint.calls++
    if (init.method === 'POST' && !init.headers.has(KEY_HEADER)) init.headers.set(KEY_HEADER, this.#digits)
    // One listener for the whole call: a signal may live long, and Node warns of a leak at the eleventh.
    init.signal?.addEventListener('abort', () => this.#stop(), { signal: this.#over.signal })
  }

  async start(): Promise<Response> {
    try {
      const response = await this.#connect()
      return this.#reader ? this.#answerWith(response) : response
    } finally {
      if (!this.#reader) this.#end()
    }
  }

  /** Sends requests until one is answered, and makes ready to read the answer where it is ours. */
  async #connect(): Promise<Response> {
    const isResume = !!this.#runId
    for (;;) {
      this.#over.signal.throwIfAborted()
      // A server answers a resume at once. Without a timeout, a dead path would go unnoticed, and Node's `fetch` may never settle.
      const timer = setTimeout(() => isResume && this.#connection.abort(), IDLE_TIMEOUT_MS)
      let failure: unknown
      // A stream can be sent only once. If it had arrived before the connection broke, there is a run to join.
      const isSent = this.#failures && (this.#init.body as ReadableStream | null)?.getReader
      const response = await this.#send(isResume || isSent ? 'resume' : 'start').catch((error) => {
        failure = error
      })
      clearTimeout(timer)
      if (response) {
        // The id of the run, or the code of a refusal. Undefined if the answer is not ours.
        const said =
          response.headers.get(RUN_HEADER) ?? SIGN.exec(response.headers.get('content-type') ?? '')?.[1]
        if (said && !response.ok)
          throw Object.assign(new Error(`the answer cannot go on: ${said}`), { code: said })
        if (said || !isResume) {
          // An error status passes `resumable` untouched, so it tells nothing about the endpoint.
          if (response.ok) this.#endpoint.isOurs ||= !!said
          // `none` is a response without a body. Chromium gives a 204 one, but throws if a script makes such a response.
          if (response.body && said && said !== 'none') {
            this.#runId = said
            this.#held = []
            this.#repeated = isResume && response.status === 206 ? this.#mark.length : this.#offset
            this.#reader = response.body.getReader()
          }
          return response
        }
        failure = new TypeError(`status ${response.status}`)
      }
      if (!isResume && !this.#endpoint.isOurs) throw failure
      await this.#pause(failure)
    }
  }

  /** The first response, with a body that goes on. */
  #answerWith(first: Response): Response {
    const body = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller
        },
        pull: async (controller) => {
          try {
            const bytes = await this.#next()
            if (bytes) return controller.enqueue(bytes)
            controller.close()
          } catch (error) {
            // Does nothing if the caller has cancelled. Then the lines above throw.
            controller.error(error)
          }
          this.#end()
        },
        cancel: () => this.#stop(),
      },
      { highWaterMark: 0 },
    )
    // While a device sleeps or is offline, its connections may die without an event.
    const wake = () => globalThis.document?.hidden || this.#renew()
    for (const event of ['online', 'visibilitychange'])
      globalThis.addEventListener?.(event, wake, { signal: this.#over.signal })
    const answer = new Response(body, first)
    answer.headers.set('content-type', (first.headers.get('content-type') ?? '').replace(SIGN, ''))
    return Object.defineProperty(answer, 'url', { value: first.url })
  }

  /** The next bytes, over a new connection where need be. Undefined after the last one. */
  async #next(): Promise<Uint8Array | undefined> {
    while (this.#held.length < this.#mark.length) {
      const timer = setTimeout(() => this.#renew(), IDLE_TIMEOUT_MS)
      const since = Date.now()
      try {
        const { done, value } = await (this.#reader as BodyReader).read().finally(() => clearTimeout(timer))
        if (done) throw new TypeError('the answer was cut')
        const bytes = this.#take(value)
        if (bytes.length) {
          this.#failures = 0
          return bytes
        }
      } catch (error) {
        // The handler may take minutes to its next word, and a gateway may cut each connection before.
        if (Date.now() - since > MAX_DELAY_MS) this.#failures = 0
        await this.#pause(error)
        await this.#connect()
      }
    }
    return undefined
  }

  /** Drops the connection, so that the answer is read on over another one, at once. */
  #renew(): void {
    this.#failures = 0
    this.#connection.abort()
    // The first connection has the caller's signal.
    this.#reader?.cancel().catch(() => {})
    this.#goOn?.()
  }

  /** The new bytes among those that came, without what may be the end mark. */
  #take(value: Uint8Array): Uint8Array {
    const fresh = value.subarray(this.#repeated)
    this.#repeated -= value.length - fresh.length
    let bytes = this.#held.length ? new Uint8Array([...this.#held, ...fresh]) : fresh
    // The only NUL of the mark is its first byte. If there is no NUL, `subarray(-1)` is the last byte, which does not match.
    const at = bytes.lastIndexOf(0)
    const isMark = bytes.subarray(at).every((byte, index) => byte === this.#mark[index])
    this.#held = isMark ? [...bytes.subarray(at)] : []
    bytes = bytes.subarray(0, bytes.length - this.#held.length)
    this.#offset += bytes.length
    this.#lastText = (this.#lastText + String.fromCharCode(...bytes.subarray(-16))).slice(-16)
    return bytes
  }

  /** Waits before the next attempt; the first one comes at once. Throws the error where nothing has worked for too long. */
  async #pause(error: unknown): Promise<void> {
    const now = Date.now()
    // An attempt and the wait before it take no longer than this, unless the device slept. It may be without a network when it wakes.
    this.#failingMs += Math.min(now - this.#failedAt, IDLE_TIMEOUT_MS + MAX_DELAY_MS)
    this.#failedAt = now
    if (!this.#failures++) {
      this.#failingMs = 0
      return
    }
    if (this.#failingMs > this.#giveUpMs) throw error
    const delay = Math.min(MAX_DELAY_MS, 100 * 2 ** this.#failures) / (1 + Math.random())
    await new Promise<void>((resolve) => {
      this.#goOn = resolve
      setTimeout(resolve, delay)
    })
  }

  #send(verb: Verb): Promise<Response> {
    const headers = new Headers(this.#init.headers)
    headers.set(RUN_HEADER, `${verb} ${this.#digits} ${this.#runId}`)
    if (this.#runId) headers.set('range', `bytes=${this.#offset}-${2 ** 53 - 1}`)
    const attempt: RequestInit = { ...this.#init }
    this.#connection = new AbortController()
    // A start keeps the caller's signal, which must also end a response that is returned as it is.
    if (verb !== 'start') {
      attempt.signal = this.#connection.signal
      // Some servers refuse an empty body that says that it is JSON.
      headers.delete('content-type')
      headers.delete('content-length')
      // Not null, which would mean the body of a `Request` that was given.
      attempt.body &&= new Uint8Array()
      // A stop is sent even if the page is closed at the same time.
      attempt.keepalive = verb === 'stop'
    }
    attempt.headers = Object.fromEntries(headers)
    return this.#fetch(attempt)
  }

  #end(): void {
    if (this.#over.signal.aborted) return
    this.#over.abort(this.#init.signal?.reason)
    this.#endpoint.calls--
  }

  /** The caller wants no more of the answer: drops the connection, and tells the server. */
  #stop(): void {
    this.#end()
    this.#controller?.error(this.#over.signal.reason)
    this.#renew()
    // The openai SDK cancels the body when it has read `[DONE]`. That answer is complete.
    if (/data: ?\[DONE\]\r?\n/.test(this.#lastText) || this.#endpoint.isOurs === false) return
    if (this.#init.method === 'POST') void this.#sendStop()
    else setTimeout(() => this.#endpoint.calls || this.#sendStop(), REJOIN_MS)
  }

  /** Repeats a stop that does not arrive: people press the button just when an answer hangs. */
  async #sendStop(leftMs = this.#giveUpMs): Promise<void> {
    const response = await this.#send('stop').catch(() => {})
    // Another server takes the stop for a request, and may answer with a stream that never ends.
    this.#renew()
    // Without the id of its run, a late stop might go to a server that is not ours, or end a newer answer of the same name.
    if (this.#runId && leftMs > 0 && (!response || response.status > 500)) {
      setTimeout(() => this.#sendStop(leftMs - STOP_RETRY_MS), STOP_RETRY_MS).unref?.()
    }
  }
}
