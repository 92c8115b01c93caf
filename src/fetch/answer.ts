/** Answers a request that names a run: with the body from an offset on, or with a refusal and its code. */

import { type ChunkSource, streamOf } from '../internal/chunk-source.ts'
import type { Run, RunReader } from './run.ts'
import type { Runs } from './runs.ts'
import { endMark, KEY_HEADER, RUN_HEADER, type RunErrorCode, type Verb } from './wire.ts'

/** A request's order: start, resume or stop a run. */
export interface Order {
  readonly verb: Verb
  /** The digits of the end mark. If the client sent none, the body gets no end mark. */
  readonly mark: string | undefined
  /** The run id. The client knows it from the first response. It names the run if the request has no key. */
  readonly token: string | undefined
  /** The first byte that the client asks for, from `Range`. */
  readonly offset: number | undefined
}

const NULL_BODY = [204, 205]

export function idempotencyKeyOf(request: Request): string | null {
  return request.headers.get(KEY_HEADER)
}

export function orderOf({ headers }: Request): Order {
  const range = /^bytes=(\d{1,15})-/.exec(headers.get('range') ?? '')?.[1]
  const said = /^(start|resume|stop) ([\da-f]{16,64})(?: (\w+)?)?$/.exec(headers.get(RUN_HEADER) ?? '')
  return {
    verb: (said?.[1] as Verb | undefined) ?? (range === undefined ? 'start' : 'resume'),
    mark: said?.[2],
    token: said?.[3],
    offset: range === undefined ? undefined : Number(range),
  }
}

/** The answer of a run that has a head, from the offset that was asked for. */
export function answerOf(runs: Runs, run: Run, { verb, mark, token, offset }: Order): Response {
  const from = (verb === 'resume' && offset) || 0
  const { status, statusText, headers: list } = run.head ?? { status: 200, statusText: '', headers: [] }
  const isPast = from >= run.written
  if (from < run.recent.start || (run.end === 'complete' && from > run.written)) return refusal('bytes_gone')
  if (run.end && run.end !== 'complete' && isPast) return refusal(run.end)

  const headers = new Headers(list as [string, string][])
  const hasBody = !NULL_BODY.includes(status)
  const runId = (hasBody && run.claim?.token) || 'none'
  // A client that has asked for no end mark, or whose request has lost that on its way, would wait for one.
  if (mark) markOurs(headers, runId)
  else keepAsItIs(headers)
  if (!hasBody) return new Response(null, { status, statusText, headers })
  if (mark) headers.set('content-type', signed(headers.get('content-type'), runId))
  const isPart = verb === 'resume' && offset !== undefined
  const body = streamOf(new AnswerBody(runs, run, from, mark, isPart))
  // A client takes a 206 for a part. If a proxy dropped `Range`, the answer is whole, even if the handler's own status is 206.
  if (!isPart) return new Response(body, { status: token ? 200 : status, statusText, headers })
  headers.set('content-range', `bytes ${offset}-${Number.MAX_SAFE_INTEGER}/*`)
  return new Response(body, { status: 206, headers })
}

export function refusal(code: RunErrorCode): Response {
  const headers = new Headers({ 'content-type': signed('application/json', code) })
  markOurs(headers, code)
  return new Response(JSON.stringify({ code }), { status: code === 'run_unknown' ? 404 : 410, headers })
}

/** The response to a stop, and to a request for a run by name if there is none. */
export function nothing(): Response {
  const headers = new Headers()
  markOurs(headers, 'none')
  return new Response(null, { status: 204, headers })
}

/**
 * `no-transform` prevents compression, which would delay small chunks. `no-store` is needed because each response ends with the
 * end mark of its own request. nginx keeps an answer back until it has some kilobytes, unless `x-accel-buffering` says otherwise.
 */
function keepAsItIs(headers: Headers): void {
  headers.append('cache-control', 'no-store, no-transform')
  if (!headers.has('x-accel-buffering')) headers.set('x-accel-buffering', 'no')
}

function markOurs(headers: Headers, said: string): void {
  keepAsItIs(headers)
  headers.set(RUN_HEADER, said)
  headers.append('access-control-expose-headers', RUN_HEADER)
}

/** Marks the type of an answer as ours. If a client could not see that, it would leave the end mark in the body. */
function signed(type: string | null, said: string): string {
  return `${type ?? 'application/octet-stream'}; resumable=${said}`
}

/**
 * The body from an offset on, and the end mark. A part also begins with the mark, because some servers send the head only with the
 * first byte, and the handler may write nothing for a long time.
 *
 * If the run fails, the body ends after the first byte of the end mark. The client takes that for a cut, resumes, and gets the
 * reason as a refusal. An error would make some servers destroy the connection together with the last bytes. The one byte of the
 * mark tells the client that a NUL at the end of the data is data. A client that sent no mark gets an error.
 */
class AnswerBody implements RunReader, ChunkSource {
  offset: number
  onReady: (() => void) | undefined
  readonly #runs: Runs
  readonly #run: Run
  /** The digits of the end mark. They are the same on all connections of one call of `resumingFetch`. */
  readonly #digits: string | undefined
  readonly #mark: Uint8Array<ArrayBuffer> | undefined
  readonly #isPart: boolean
  #release: (() => void) | undefined
  #hasEnded = false

  constructor(runs: Runs, run: Run, offset: number, digits: string | undefined, isPart: boolean) {
    this.#runs = runs
    this.#run = run
    this.offset = offset
    this.#digits = digits
    this.#mark = digits === undefined ? undefined : endMark(digits)
    this.#isPart = isPart
  }

  next(): Uint8Array<ArrayBuffer> | undefined | null {
    // Cleared first: called within `next`, it would let the end overtake the chunk that `next` is about to return.
    this.onReady = undefined
    if (this.#hasEnded) return null
    // Not in the constructor: a server may drop a response unread, and then never cancels its body.
    if (!this.#release) {
      this.#begin()
      if (this.#mark && this.#isPart) return this.#mark
    }
    const run = this.#run
    const bytes = run.recent.from(this.offset)
    if (bytes) {
      this.offset += bytes.length
      run.moved()
      return bytes
    }
    return run.end || this.offset < run.recent.start ? this.#last() : undefined
  }

  /** There are more bytes, or the run has ended. */
  onNews(): void {
    const { onReady } = this
    this.onReady = undefined
    onReady?.()
  }

  /** Ends the body where it is. */
  cancel(): void {
    this.#hasEnded = true
    this.#run.leave(this)
    this.#release?.()
    this.onNews()
  }

  #begin(): void {
    this.#release = this.#runs.use(this.#run)
    // Earlier connections of the same call may be dead without having closed, and the handler would wait for them.
    for (const reader of this.#run.readers) {
      if (this.#digits && reader instanceof AnswerBody && reader.#digits === this.#digits) reader.cancel()
    }
    this.#run.join(this)
  }

  /** The end mark, or only its first byte if the answer is not complete. Null if the client wants no mark. */
  #last(): Uint8Array<ArrayBuffer> | null {
    const { end, written } = this.#run
    const isComplete = end === 'complete' && this.offset === written
    this.cancel()
    if (this.#mark) return isComplete ? this.#mark : this.#mark.subarray(0, 1)
    if (isComplete) return null
    throw new Error(`the answer ended: ${end ?? 'bytes_gone'}`)
  }
}
