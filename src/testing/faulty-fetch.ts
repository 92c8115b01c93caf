/* An in-process `fetch` whose connections fail on a plan. */

import { utf8 } from '../core/payload/encoding-cache.ts'
import { check, wrongType } from '../util/check.ts'
import { createError, outOfRange } from '../util/errors.ts'
import { plainOptions } from '../util/instance-options.ts'
import { onAbort } from '../util/on-abort.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'

/** After `afterBytes` of the body, it fails (`reset`), ends as if complete (`close`), or stays silent (`stall`). */
interface BodyFault {
  readonly kind: 'reset' | 'close' | 'stall'
  readonly afterBytes: number
}

/**
 * What goes wrong with one request of `faultyFetch`. After `afterBytes`, the body fails (`reset`), ends as if complete
 * (`close`), or goes silent (`stall`). With `status`, a gateway responds and the handler is not called.
 */
export type Fault = BodyFault | { readonly kind: 'status'; readonly status: number }

/** How `faultyFetch` delivers every response body, with or without a fault. */
export interface FaultyFetchOptions {
  /** Splits bodies into chunks of at most this many bytes, even in the middle of a character. Default: the handler's own chunks. */
  chunkBytes?: number | undefined
}

/** A route that takes a web `Request`. */
export type RequestHandler = (request: Request) => Response | Promise<Response>

export const FAULT_KINDS: readonly Fault['kind'][] = ['reset', 'close', 'stall', 'status']
const FAULTY_FETCH_RULES = {
  chunkBytes: { type: 'number', default: Infinity },
} as const satisfies OptionRules<FaultyFetchOptions>

/**
 * Returns a `fetch` that calls `handler` without a socket. The nth request gets the nth fault, or none if that entry is
 * `undefined` or missing. On a disconnect, the handler's `request.signal` aborts and its response body is canceled.
 *
 * Relative URLs resolve against `http://localhost`. Redirects are not followed. If the handler throws, the call rejects
 * with that error. Throws a `TypeError` or `RangeError` (`code: 'invalid_argument'`) for an invalid argument.
 *
 * @example
 * ```ts
 * import { connectBus } from 'resumable-bus/client'
 * import { faultyFetch } from 'resumable-bus/testing'
 * import { sseResponse } from 'resumable-bus/web'
 *
 * const fetch = faultyFetch((request) => sseResponse(bus, request), [{ kind: 'reset', afterBytes: 100 }])
 * for await (const frame of connectBus('http://localhost/events', { fetch })) console.log(frame)
 * ```
 */
export function faultyFetch(
  handler: RequestHandler,
  faults: readonly (Fault | undefined)[] = [],
  options: FaultyFetchOptions = {},
): typeof fetch {
  check('handler', handler, 'function')
  const { chunkBytes } = readOptions(options, FAULTY_FETCH_RULES)
  if (!Array.isArray(faults)) throw wrongType('faults', 'an array', faults)
  const upcoming = faults.map(checkFault)
  return async (input, init) => {
    const given = (input as Request)?.headers ? (input as Request) : undefined
    const signal = init?.signal ?? given?.signal
    signal?.throwIfAborted()
    const fault = upcoming.shift()
    if (fault?.kind === 'status') return new Response(null, { status: fault.status })
    const connection = new FaultyConnection(
      given ?? new URL(`${input}`, 'http://localhost'),
      init,
      fault,
      chunkBytes,
    )
    return connection.send(handler, signal)
  }
}

function checkFault(fault: Fault | undefined, index: number): Fault | undefined {
  if (fault === undefined) return fault
  const name = `faults[${index}]`
  if (!FAULT_KINDS.includes(check(name, fault, 'object').kind))
    throw outOfRange(`${name}.kind must be one of ${FAULT_KINDS.join(', ')}`)
  if (fault.kind === 'status') check(`${name}.status`, fault.status, 'number', 200, 599)
  else check(`${name}.afterBytes`, fault.afterBytes, 'number', 0)
  return fault
}

/** A copy, since the handler may reuse its buffer. Servers for Node also accept strings. */
function bytesOf(chunk: Uint8Array | string): Uint8Array {
  if (typeof chunk === 'string') return utf8(chunk)
  if (typeof chunk?.byteLength !== 'number')
    throw wrongType('each chunk of the response body', 'bytes or a string', chunk)
  return new Uint8Array(chunk)
}

/** A connection keeps the caller's request alive: in Node, the signal of a collected request no longer aborts. */
const inputs = new WeakMap<FaultyConnection, Request | URL>()

class FaultyConnection {
  readonly #disconnected = new AbortController()
  readonly #request: Request
  readonly #kind: BodyFault['kind'] | undefined
  readonly #chunkBytes: number
  #bytesLeft: number
  #unsent: Uint8Array = new Uint8Array()
  #body: ReadableStreamDefaultController<Uint8Array> | undefined
  #forgetSignal = () => {}

  constructor(
    input: Request | URL,
    init: RequestInit | undefined,
    fault: BodyFault | undefined,
    chunkBytes: number,
  ) {
    const { signal } = this.#disconnected
    const members = plainOptions(init ?? {}, Request.prototype)
    this.#request = new Request(input, { duplex: 'half', ...members, signal } as RequestInit)
    inputs.set(this, input)
    this.#kind = fault?.kind
    this.#bytesLeft = fault?.afterBytes ?? Infinity
    this.#chunkBytes = chunkBytes
  }

  send(handler: RequestHandler, signal: AbortSignal | undefined): Promise<Response> {
    return new Promise((resolve, reject) => {
      this.#forgetSignal = onAbort(signal, () => {
        reject(signal?.reason)
        this.#body?.error(signal?.reason)
        this.#disconnect()
      })
      this.#respond(handler)
        .finally(() => this.#body || this.#forgetSignal())
        .then(resolve, reject)
    })
  }

  async #respond(handler: RequestHandler): Promise<Response> {
    const request = this.#request
    const response = await handler(request)
    if (typeof response?.headers?.get !== 'function')
      throw wrongType('the result of the handler', 'a Response', response)
    const reader = response.body?.getReader()
    onAbort(this.#disconnected.signal, () => void reader?.cancel().catch(() => {}))
    if (request.method === 'HEAD') this.#disconnect()
    const body = reader && request.method !== 'HEAD' ? this.#carry(reader) : null
    return Object.defineProperty(new Response(body, response), 'url', {
      value: request.url,
      configurable: true,
    })
  }

  #carry(reader: ReadableStreamDefaultReader<Uint8Array>): ReadableStream<Uint8Array> {
    this.#noteSent(0)
    return new ReadableStream(
      {
        start: (body) => {
          this.#body = body
        },
        pull: (body) =>
          this.#pull(reader, body).catch((cause) => {
            body.error(createError('connection_lost', 'terminated', { type: TypeError, cause }))
            this.#disconnect()
          }),
        cancel: () => this.#disconnect(),
      },
      { highWaterMark: 0 },
    )
  }

  async #pull(
    reader: ReadableStreamDefaultReader<Uint8Array>,
    body: ReadableStreamDefaultController<Uint8Array>,
  ): Promise<void> {
    // Not together with the last bytes: a stream that fails discards what it has queued.
    if (this.#bytesLeft === 0) {
      if (this.#kind === 'reset') throw createError('connection_lost', 'connection reset')
      if (this.#kind === 'close') body.close()
      return
    }
    if (this.#unsent.length === 0) {
      const { done, value } = await reader.read()
      if (done) {
        this.#forgetSignal()
        return body.close()
      }
      this.#unsent = bytesOf(value)
    }
    const chunk = this.#unsent.slice(0, Math.min(this.#chunkBytes, this.#bytesLeft))
    this.#unsent = this.#unsent.subarray(chunk.length)
    body.enqueue(chunk)
    this.#noteSent(chunk.length)
  }

  #noteSent(bytes: number): void {
    this.#bytesLeft -= bytes
    // A server cannot see a stall until the client gives up.
    if (this.#bytesLeft === 0 && this.#kind !== 'stall') this.#disconnect()
  }

  #disconnect(): void {
    this.#forgetSignal()
    this.#disconnected.abort()
  }
}
