/** The server's end: runs a fetch handler once for each key, and lets its answer be read over any number of connections. */

import type { BusLike } from '../core/bus-like.ts'
import { check, option } from '../internal/check.ts'
import { onAbort } from '../internal/on-abort.ts'
import { answerOf, idempotencyKeyOf, nothing, type Order, orderOf, refusal } from './answer.ts'
import type { Claim, Run } from './run.ts'
import { Runs } from './runs.ts'
import { RUN_HEADER, type RunErrorCode } from './wire.ts'
import { release, tellEnd, writeAnswer } from './writing.ts'

export interface ResumableOptions {
  /**
   * Names who sent a request, as by its session cookie. A run is read, repeated and stopped by its owner alone; keys and
   * names of different owners never meet. Default: whoever knows the key or the name. It must not read the body.
   */
  ownerOf?: ((request: Request) => string | undefined | Promise<string | undefined>) | undefined
  /** Gives a run a name, as a chat's, for `replay` and `stop`. It gets a copy of the request, whose body it may read. */
  nameOf?: ((request: Request) => string | undefined | Promise<string | undefined>) | undefined
  /**
   * How many bytes of an answer the handler may be ahead of the slowest reader, default 16 MiB. It then waits. Without a
   * reader it goes on until as many are waiting.
   */
  maxBytes?: number | undefined
  /** Bytes of all runs together, default 256 MiB. The oldest finished ones go first. With none left, answers pass unwrapped. */
  maxTotalBytes?: number | undefined
  /** Milliseconds that a finished answer is kept, and that a full one waits for a reader; default 300,000. */
  keepMs?: number | undefined
  /**
   * Opens the log of a run, for servers of several processes: a bus that all of them share, as on Redis. It is closed when
   * this process no longer needs it. Default: each process knows its own runs.
   */
  open?: ((id: string) => BusLike | Promise<BusLike>) | undefined
}

export interface Resumable<Rest extends unknown[]> {
  (request: Request, ...rest: Rest): Promise<Response>
  /**
   * The newest answer of that name which is still under way, from its start. 204 where none is, 404 where it is another
   * owner's. For the route that `useChat({ resume: true })` asks after a reload.
   */
  replay(request: Request, name: string): Promise<Response>
  /** Stops the newest run of that name. 204, also where none is under way; 404 where it is another owner's. */
  stop(request: Request, name: string): Promise<Response>
  /**
   * For the end of a process: settles when every answer under way is complete and was read, or after `ms` milliseconds, default
   * 10,000. Answers that are not complete by then end, with the code `writer_lost`, and their `request.signal` aborts. Later requests
   * are still answered. A log that `open` has returned and that does not answer is waited for a second longer.
   */
  drain(ms?: number): Promise<void>
}

/**
 * Wraps a fetch handler, so that its answers survive cuts, for clients that use `resumingFetch`.
 *
 * A request with an `Idempotency-Key` starts a run, once, when its body has arrived. The run goes on without its client:
 * `request.signal` aborts when the run is stopped, not when a connection breaks. A request without a key is handled as if
 * the handler were not wrapped. So is an answer that is not 2xx, which frees its key, and one that is encoded (gzip).
 *
 * Throws `TypeError` or `RangeError` naming a bad option.
 */
export function resumable<Rest extends unknown[]>(
  handler: (request: Request, ...rest: Rest) => Response | Promise<Response>,
  options: ResumableOptions = {},
): Resumable<Rest> {
  const answers = new Answers(handler, options)
  return Object.assign((request: Request, ...rest: Rest) => answers.handle(request, rest), {
    replay: (request: Request, name: string) => answers.replay(request, name),
    stop: (request: Request, name: string) => answers.stop(request, name),
    drain: (ms?: number) => answers.drain(ms),
  })
}

/** The answers of one handler. Each request either starts a run, or reads or stops one that was started before. */
class Answers<Rest extends unknown[]> {
  readonly #handler: (request: Request, ...rest: Rest) => Response | Promise<Response>
  readonly #ownerOf: ResumableOptions['ownerOf']
  readonly #nameOf: ResumableOptions['nameOf']
  readonly #isShared: boolean
  readonly #runs: Runs
  /**
   * Keeps the request of a handler while it can be stopped: in Node, the signal of a request that was collected no longer aborts.
   * Not by the signal of the controller, which Node keeps as long as the request, so that neither would ever go.
   */
  readonly #requests = new WeakMap<AbortController, Request>()

  constructor(
    handler: (request: Request, ...rest: Rest) => Response | Promise<Response>,
    options: ResumableOptions,
  ) {
    this.#handler = check('handler', handler, 'function')
    this.#ownerOf = option(options, 'ownerOf', 'function')
    this.#nameOf = option(options, 'nameOf', 'function')
    this.#isShared = option(options, 'open', 'function') !== undefined
    this.#runs = new Runs({
      maxBytes: option(options, 'maxBytes', 'number', 16 * 2 ** 20),
      maxTotalBytes: option(options, 'maxTotalBytes', 'number', 256 * 2 ** 20),
      keepMs: option(options, 'keepMs', 'number', 300_000, 0),
      open: option(options, 'open', 'function'),
    })
  }

  async handle(request: Request, rest: Rest): Promise<Response> {
    const key = idempotencyKeyOf(request)
    if (!key) return this.#handler(request, ...rest)
    const order = orderOf(request)
    const owner = await this.#ownerIn(request)
    const id = await this.#idOf('run', owner, key)
    if (order.verb === 'start') return this.#start(request, rest, id, owner, order)
    return this.#runs.with(id, (run) => this.#follow(run, owner, order))
  }

  async replay(request: Request, name: string): Promise<Response> {
    const order = orderOf(request)
    if (order.token === undefined) {
      const replayed: Order = order.verb === 'stop' ? order : { ...order, verb: 'start' }
      return this.#withNamed(request, name, (run, owner) => this.#follow(run, owner, replayed))
    }
    // The client has read a part of this run. A newer run of the same name is another answer.
    const owner = await this.#ownerIn(request)
    const entries = await this.#runs.named(await this.#ownListOf(name, owner))
    const entry = entries.find(({ token }) => token === order.token)
    if (!entry) return refusal('run_unknown')
    return this.#runs.with(entry.id, (run) => this.#follow(run, owner, order))
  }

  stop(request: Request, name: string): Promise<Response> {
    return this.#withNamed(request, name, async (run) => {
      await this.#runs.stop(run)
      return nothing()
    })
  }

  async drain(ms = 10_000): Promise<void> {
    check('ms', ms, 'number', 0)
    await this.#runs.drain(ms)
  }

  /**
   * The id of a run, an owner or a name. With a shared log it is a digest, so that the log shows neither owners nor keys. In
   * memory only long ids are digests: computing one takes another thread, and delays the answer.
   */
  #idOf(...parts: string[]): string | Promise<string> {
    const id = JSON.stringify(parts)
    return this.#isShared || id.length > MAX_PLAIN_ID ? digest(id) : id
  }

  async #ownerIn(request: Request): Promise<string> {
    return this.#idOf('owner', textFrom('ownerOf', await this.#ownerOf?.(request)) ?? '')
  }

  /** Owners have lists of their own, or one could fill the list of a name until another's runs are no longer found. */
  #ownListOf(name: string, owner: string): string | Promise<string> {
    return this.#idOf('name', name, owner)
  }

  /** From this list, others learn that a name is taken. */
  #commonListOf(name: string): string | Promise<string> {
    return this.#idOf('name', name)
  }

  async #name(run: Run, name: string, owner: string): Promise<void> {
    const lists = [this.#ownListOf(name, owner)]
    if (this.#ownerOf) lists.push(this.#commonListOf(name))
    await Promise.all(lists.map(async (list) => this.#runs.name(await list, run)))
  }

  async #start(request: Request, rest: Rest, id: string, owner: string, order: Order): Promise<Response> {
    // The whole body first: a request that is cut on its way must not start a run.
    const body = request.bodyUsed ? new ArrayBuffer() : await request.arrayBuffer()
    const name = textFrom('nameOf', await this.#nameOf?.(copyRequest(request, body)))
    return this.#runs.with(id, async (run) => {
      if (!run) return refusal('bytes_gone')
      while (!run.claim && !run.end) {
        if (await this.#claim(run, owner)) return this.#begin(run, request, body, rest, order, name)
        await run.until(() => run.head || run.end || !run.claim)
      }
      return this.#follow(run, owner, order)
    })
  }

  /**
   * Resolves with true if this claim of the run is the first. Several requests with one key may come at once, also to several
   * processes.
   */
  async #claim(run: Run, owner: string): Promise<boolean> {
    const token = this.#runs.newToken()
    try {
      await run.publish('claim', { processId: this.#runs.processId, owner, token })
      await run.until(() => run.claim || run.end)
      return run.claim?.token === token
    } catch (error) {
      // The log may have stored the claim nevertheless. Later requests would wait for a handler that never runs.
      void release(run, token)
      throw error
    }
  }

  /** Runs the handler of a run that this request has claimed. */
  async #begin(
    run: Run,
    request: Request,
    body: ArrayBuffer,
    rest: Rest,
    order: Order,
    name: string | undefined,
  ): Promise<Response> {
    const { token, owner } = run.claim as Claim
    const stopped = new AbortController()
    run.onEnd = () => stopped.abort()
    let response: Response
    try {
      if (name !== undefined) await this.#name(run, name, owner)
      const copy = copyRequest(request, body, stopped.signal)
      this.#requests.set(stopped, copy)
      response = await this.#handler(copy, ...rest)
    } catch (error) {
      // A handler that fails because its run was stopped is no error.
      if (run.end) return refusal(run.end as RunErrorCode)
      run.onEnd = undefined
      void release(run, token)
      throw error
    }
    if (run.end) {
      void response?.body?.cancel().catch(() => {})
      return refusal(run.end as RunErrorCode)
    }
    const isAnswer = isReadable(response)
    if (!isAnswer || isEncoded(response) || this.#runs.isFull) {
      run.onEnd = undefined
      if (isAnswer) void tellEnd(run, 'bytes_gone')
      else void release(run, token)
      // This response cannot be resumed, so a client that leaves ends it.
      onAbort(request.signal, () => stopped.abort())
      return response
    }
    void this.#runs.whileWriting(run, () => writeAnswer(this.#runs, run, response, stopped))
    await run.until(() => run.head || run.end)
    return answerOf(this.#runs, run, order)
  }

  /** Reads or stops a run that somebody started before. */
  async #follow(run: Run | undefined, owner: string, order: Order): Promise<Response> {
    if (!run) return refusal('bytes_gone')
    const isOwn = run.claim?.owner === owner
    if (order.verb === 'stop') {
      // A stop may arrive before its request. Then it ends the run that has not begun. Another owner's stop does nothing.
      if (isOwn || !run.claim) await this.#runs.stop(run)
      return isOwn ? nothing() : refusal('run_unknown')
    }
    await run.until(() => run.head || run.written > 0 || run.end || !run.claim)
    if (run.claim ? !isOwn : !run.end) return refusal('run_unknown')
    return answerOf(this.#runs, run, order)
  }

  /** Calls back with the newest run of this name that is under way and belongs to the sender of the request. */
  async #withNamed(
    request: Request,
    name: string,
    callback: (run: Run, owner: string) => Promise<Response>,
  ): Promise<Response> {
    check('name', name, 'string')
    const owner = await this.#ownerIn(request)
    for (const { id } of await this.#runs.named(await this.#ownListOf(name, owner))) {
      const answer = await this.#runs.with(id, (run) => (isUnderWay(run) ? callback(run, owner) : undefined))
      if (answer) return answer
    }
    for (const entry of this.#ownerOf ? await this.#runs.named(await this.#commonListOf(name)) : []) {
      if (entry.owner !== owner && (await this.#runs.with(entry.id, isUnderWay)))
        return refusal('run_unknown')
    }
    return nothing()
  }
}

/** Longer ids are kept as digests. */
const MAX_PLAIN_ID = 200

/**
 * Checks the result of `nameOf` or `ownerOf`. Accepts numbers: an id is often a number in the JSON of the request, and text in the URL
 * that `replay` is called for. An object is refused, since the same text could come of those of different users.
 */
function textFrom(source: string, value: unknown): string | undefined {
  if (value === undefined || value === null) return undefined
  if (typeof value === 'number') return `${value}`
  check(`the result of ${source}`, value, 'string')
  return value as string
}

/** True from the claim of a run to its end. */
function isUnderWay(run: Run | undefined): run is Run {
  return !!run?.claim && !run.end
}

/** False for an error status, and if the handler returned nothing, or a body that was read before. */
function isReadable(response: Response | undefined): response is Response {
  return !!response?.ok && !response.bodyUsed && !response.body?.locked
}

/** The body of a `fetch` has been decoded, though its headers still say otherwise. */
function isEncoded({ headers, url }: Response): boolean {
  return !url && headers.has('content-encoding')
}

/**
 * Copies a request whose body has been read, with another signal. It uses the constructor of the request, since frameworks have
 * subclasses with members of their own, such as `cookies` in Next.js.
 *
 * The copy does not ask for an end mark. If the handler passes its headers on to another endpoint of ours, that one would add a
 * second mark.
 */
function copyRequest(request: Request, body: ArrayBuffer, signal?: AbortSignal): Request {
  const init: RequestInit = signal ? { signal } : {}
  if (!/^(GET|HEAD)$/.test(request.method)) init.body = body
  let copy: Request
  try {
    copy = new (request.constructor as typeof Request)(request, init)
  } catch {
    copy = new Request(request, init)
  }
  copy.headers.delete(RUN_HEADER)
  return copy
}

/** 32 hex digits. */
async function digest(text: string): Promise<string> {
  const hash = new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(text)))
  return Array.from(hash.subarray(0, 16), (byte) => byte.toString(16).padStart(2, '0')).join('')
}
