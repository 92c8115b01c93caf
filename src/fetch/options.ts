import type { BusLike } from '../core/bus-like.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'

export type OpenLog = (id: string) => BusLike | Promise<BusLike>

export interface ResumableOptions<Req extends Request = Request, Rest extends unknown[] = unknown[]> {
  /**
   * Identifies the user who sent a request. Only the owner can read or stop a run, and each owner has separate keys and names. If
   * it returns nothing, only the call that started the run has access. It must not read the body.
   *
   * Default: the call that started the run has access, and so do requests with identical credential headers.
   */
  ownerOf?: ((request: Req) => string | undefined | Promise<string | undefined>) | undefined
  /**
   * Names a run for `replay` and `stop`, for example by its chat. It gets a copy of the request and may read the body. A
   * `SyntaxError` or `TypeError`, as from parsing a malformed body, becomes a 400 response.
   */
  nameOf?: ((request: Req) => string | undefined | Promise<string | undefined>) | undefined
  /** Bytes that the handler may be ahead of the slowest reader before backpressure applies, default 16 MiB. */
  maxBytes?: number | undefined
  /** Bytes of a request body, default 32 MiB. A larger one gets a 413 response, and the handler is not called. */
  maxRequestBytes?: number | undefined
  /**
   * Bytes of all runs together, with their request bodies; default 256 MiB. The oldest finished runs are evicted first. With none
   * left, new responses pass through and cannot be resumed.
   */
  maxTotalBytes?: number | undefined
  /** Milliseconds that a finished response is retained, and that a full one waits for a reader; default 300,000. */
  keepMs?: number | undefined
  /**
   * Ends each connection to `resumingFetch` within so many milliseconds, at a random point from 75% to 90% of them. The client
   * resumes at once, and the run continues. Responses to other clients are not limited. Default: 0, no limit.
   */
  maxDurationMs?: number | undefined
  /**
   * Opens the log of a run: a bus that all processes share, for example on Redis. A persistent bus is closed when its run has
   * finished, so give it a `ttlMs` of at least `keepMs`. Default: each process knows only its own runs.
   */
  open?: OpenLog | undefined
  /**
   * If the log of `open` is unavailable, call the handler anyway and pass its response through. That response cannot be resumed,
   * and a retry runs the handler again. Default false: respond with 503.
   */
  failOpen?: boolean | undefined
  /**
   * Tells the host about work that outlives the response, such as `after` of Next.js. Called before the handler, with a promise
   * that resolves when the run has finished, followed by the arguments of the request. The promise never rejects.
   * An exception fails the request. A promise that `waitUntil` returns is not awaited, and its rejection is ignored.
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
