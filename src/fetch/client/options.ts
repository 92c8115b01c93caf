import { CONNECT_TIMEOUT_MS, NOT_FOUND_GRACE_MS, type RetryPolicyOptions } from '../../client/retry-policy.ts'
import { option, wrongType } from '../../util/check.ts'
import { outOfRange } from '../../util/errors.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../util/misspelled-options.ts'

export interface ResumingFetchOptions {
  /** Sends the requests. Default: the global `fetch`, looked up for each request. */
  fetch?: typeof fetch | undefined
  /**
   * What an abort, or `cancel()` of the body, does to the run on the server: `'stop'` (default) stops it, `'detach'` lets it
   * finish. Use `'detach'` with libraries that abort on unmount, and call `stop()` from the Stop button.
   */
  onAbort?: 'stop' | 'detach' | undefined
  /**
   * Treats a URL as resumable before its first response, so that even the first request can be retried and stopped; default
   * false. A route that is not wrapped in `resumable` may then run twice.
   */
  assumeResumable?: boolean | undefined
  /** How long attempts may fail in a row until the call or its body fails with the last error; default 120,000 ms. */
  giveUpMs?: number | undefined
  /**
   * How long to wait for the response headers of a resumable URL before trying another connection; default 10,000 ms,
   * 0 = no limit. It does not limit how long a handler may take.
   */
  connectTimeoutMs?: number | undefined
  /** How long a resume is retried after a proxy's 404, as during a deploy; default 10,000 ms, 0 = never. */
  notFoundGraceMs?: number | undefined
}

const OPTIONS: OptionNames<ResumingFetchOptions> = {
  fetch: true,
  onAbort: true,
  assumeResumable: true,
  giveUpMs: true,
  connectTimeoutMs: true,
  notFoundGraceMs: true,
}

export interface Settings {
  readonly fetch: typeof fetch
  readonly onAbort: 'stop' | 'detach'
  readonly assumeResumable: boolean
  readonly connectTimeoutMs: number
  readonly retry: RetryPolicyOptions
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkOptions(options: ResumingFetchOptions, defaultFetch: typeof fetch): Settings {
  warnOfMisspelledOptions(options, OPTIONS)
  const onAbort = option(options, 'onAbort', 'string', 'stop')
  if (onAbort !== 'stop' && onAbort !== 'detach') throw outOfRange("onAbort must be 'stop' or 'detach'")
  // Unlike the other times, this one may be a fraction.
  const { giveUpMs = 120_000 } = options
  if (typeof giveUpMs !== 'number') throw wrongType('giveUpMs', 'a number', giveUpMs)
  if (!(giveUpMs >= 0)) throw outOfRange('giveUpMs must be 0 or more')
  return {
    fetch: option(options, 'fetch', 'function', defaultFetch),
    onAbort,
    assumeResumable: option(options, 'assumeResumable', 'boolean', false),
    connectTimeoutMs: option(options, 'connectTimeoutMs', 'number', CONNECT_TIMEOUT_MS, 0) || Infinity,
    retry: {
      retryMs: 100,
      maxRetryMs: 5000,
      maxRetries: Infinity,
      giveUpMs,
      notFoundGraceMs: option(options, 'notFoundGraceMs', 'number', NOT_FOUND_GRACE_MS, 0),
    },
  }
}
