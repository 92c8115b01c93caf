import type { BusLike } from '../../core/bus-like.ts'
import { type OptionRules, readOptions } from '../../util/read-options.ts'

export type OpenLog = (id: string) => BusLike | Promise<BusLike>

/** Options for `resumable`. A run is one call of the handler and its response. */
export interface ResumableOptions<Req extends Request = Request, Rest extends unknown[] = unknown[]> {
  /**
   * Identifies the user who sent a request. Only the owner can read or stop a run, and each owner has separate keys and names. If
   * it returns nothing, only the call that started the run has access: the handler still runs, so authenticate requests yourself.
   * It must not read the body.
   *
   * Default: the call that started the run has access, and so do requests with identical credential headers.
   */
  ownerOf?: ((request: Req) => string | undefined | Promise<string | undefined>) | undefined
  /**
   * Names a run for `replay` and `stop`, for example by its chat. It gets a copy of the request and may read the body.
   * A `SyntaxError` or `TypeError`, as from parsing a malformed body, becomes a 400 with the code `invalid_request`.
   * Default: runs have no name.
   */
  nameOf?: ((request: Req) => string | undefined | Promise<string | undefined>) | undefined
  /**
   * Bytes that the handler may be ahead of the slowest reader before backpressure applies. A client that resumes from
   * further back may get `bytes_gone`. A run without a reader pauses here, and is stopped after `keepMs`. Default: 16 MiB.
   */
  maxBytes?: number | undefined
  /**
   * Maximum size of a request body that starts a run, in bytes. A larger one gets a 413 with the code
   * `request_too_large`, and the handler is not called. 0 allows only empty bodies. Default: 32 MiB.
   */
  maxRequestBytes?: number | undefined
  /**
   * Maximum bytes of all runs together, including their request bodies. The oldest finished runs are evicted first.
   * With none left, new responses pass through and cannot be resumed. Default: 256 MiB.
   */
  maxTotalBytes?: number | undefined
  /**
   * Milliseconds that a finished response is retained after its last request. Also how long a run that is paused at
   * `maxBytes` waits for a reader before it is stopped. 0 means immediately, not never. Default: 300,000.
   */
  keepMs?: number | undefined
  /**
   * Ends each connection to `resumingFetch` within this many milliseconds, at a random point from 75% to 90% of them.
   * The client resumes immediately, and the run continues. Responses to other clients are not limited. 0 disables the
   * limit. Default: none.
   */
  maxDurationMs?: number | undefined
  /**
   * Opens a log: a bus that all processes share under this ID, for example on Redis. It is called for each run, for
   * each name, and with `'processes'` for heartbeats. A persistent bus is closed when its run has finished, so give it
   * a `ttlMs` of at least `keepMs`. Default: each process knows only its own runs.
   */
  open?: OpenLog | undefined
  /**
   * If the log of `open` is unavailable, calls the handler anyway instead of responding with 503. That response cannot
   * be resumed, and a retry runs the handler again. The failure is printed. Default: false.
   */
  failOpen?: boolean | undefined
  /**
   * Tells the host about work that outlives the response, such as `after` of Next.js. Called before the handler, with a promise
   * that resolves when the run has finished, followed by the arguments of the request. The promise never rejects.
   * An exception fails the request. A promise that `waitUntil` returns is not awaited, and its rejection is printed.
   */
  waitUntil?: ((finished: Promise<void>, request: Req, ...rest: Rest) => unknown) | undefined
}

export interface Limits {
  readonly maxBytes: number
  readonly maxRequestBytes: number
  readonly maxTotalBytes: number
  readonly keepMs: number
  readonly maxDurationMs: number
}

const RESUMABLE_RULES = {
  ownerOf: { type: 'function' },
  nameOf: { type: 'function' },
  maxBytes: { type: 'number', default: 16_777_216 },
  maxRequestBytes: { type: 'number', min: 0, default: 33_554_432 },
  maxTotalBytes: { type: 'number', default: 268_435_456 },
  keepMs: { type: 'number', min: 0, default: 300_000 },
  maxDurationMs: { type: 'number', min: 0 },
  open: { type: 'function' },
  failOpen: { type: 'boolean', default: false },
  waitUntil: { type: 'function' },
} as const satisfies OptionRules<ResumableOptions>

export function checkResumableOptions<Req extends Request, Rest extends unknown[]>(
  options: ResumableOptions<Req, Rest>,
): ResumableOptions<Req, Rest> & Limits {
  const { maxDurationMs, ...rest } = readOptions(options, RESUMABLE_RULES)
  return { maxDurationMs: maxDurationMs || Infinity, ...rest }
}
