import {
  CONNECT_TIMEOUT_MS,
  NOT_FOUND_GRACE_MS,
  type RetryPolicyOptions,
} from '../../../client/retry/retry-policy.ts'
import { wrongType } from '../../../util/check.ts'
import { outOfRange } from '../../../util/errors.ts'
import { type OptionRules, readOptions } from '../../../util/read-options.ts'

/** The options of `resumingFetch`. They apply to every request of the `fetch` that it returns. */
export interface ResumingFetchOptions {
  /** Sends the requests. Default: the global `fetch`, looked up for each request. */
  fetch?: typeof fetch | undefined
  /**
   * Whether an abort, or `cancel()` of the body, stops the run or lets it finish. Use `'detach'` with libraries that
   * abort on unmount. Default: `'stop'`.
   *
   * With `'detach'`, call `stop()` from the Stop button. This is not a callback.
   */
  onAbort?: 'stop' | 'detach' | undefined
  /**
   * Treats a URL as resumable before its first response, so that even the first request can be retried and stopped. A
   * route that is not wrapped in `resumable` may then run twice. Default: `false`.
   */
  assumeResumable?: boolean | undefined
  /**
   * Milliseconds to retry consecutive failures. 0 allows a single retry, and `Infinity` never gives up.
   * Default: 120,000.
   *
   * The current attempt finishes first, and the last failure is reported.
   */
  giveUpMs?: number | undefined
  /**
   * Milliseconds to wait for a resumable URL's headers before trying another connection; 0 disables the timeout. It
   * does not limit the handler. Default: 10,000.
   */
  connectTimeoutMs?: number | undefined
  /**
   * Milliseconds to retry a resume after a proxy's 404; 0 makes every 404 final. Default: 10,000.
   */
  notFoundGraceMs?: number | undefined
}

const RULES = {
  fetch: { type: 'function' },
  onAbort: { type: 'string', oneOf: ['stop', 'detach'], default: 'stop' },
  assumeResumable: { type: 'boolean', default: false },
  // Checked below, since it may be a fraction.
  giveUpMs: { default: 120_000 },
  connectTimeoutMs: { type: 'number', min: 0, default: CONNECT_TIMEOUT_MS },
  notFoundGraceMs: { type: 'number', min: 0, default: NOT_FOUND_GRACE_MS },
} as const satisfies OptionRules<ResumingFetchOptions>

export interface Settings {
  readonly fetch: typeof fetch
  readonly onAbort: 'stop' | 'detach'
  readonly assumeResumable: boolean
  readonly connectTimeoutMs: number
  readonly retry: RetryPolicyOptions
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkOptions(options: ResumingFetchOptions, defaultFetch: typeof fetch): Settings {
  const checked = readOptions(options, RULES)
  const { onAbort, assumeResumable, giveUpMs, connectTimeoutMs, notFoundGraceMs } = checked
  if (typeof giveUpMs !== 'number') throw wrongType('giveUpMs', 'a number', giveUpMs)
  if (!(giveUpMs >= 0)) throw outOfRange('giveUpMs must be 0 or more')
  return {
    fetch: checked.fetch ?? defaultFetch,
    onAbort,
    assumeResumable,
    connectTimeoutMs: connectTimeoutMs || Infinity,
    retry: { retryMs: 100, maxRetryMs: 5000, maxRetries: Infinity, giveUpMs, notFoundGraceMs },
  }
}
