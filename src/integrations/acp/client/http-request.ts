/* A client's POST and DELETE requests. Each is retried until the server accepts it, if that is safe. */

import {
  abortReason,
  Exchange,
  extraUploadMs,
  type FailedAttempt,
  fetchFromPage,
  plainHeaders,
  RetryPolicy,
  readRefusal,
  SseHttpError,
  throwIfAborted,
  whyCannotFetch,
} from '../../../client/internal.ts'
import { hasCode } from '../../../util/errors.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { JSON_TYPE, SESSION_EXPIRED } from '../wire.ts'
import type { ClientSettings } from './options.ts'

interface Accepted {
  readonly headers: Headers
  /** The response body, if `wantsText` was set. */
  readonly text: string
}

export interface RequestRules {
  /** Whether a request that failed like this may be sent again. */
  readonly mayRetry: (error: unknown) => boolean
  /** Called after each retry delay. What it throws ends the retries. */
  readonly beforeRetry?: () => void
  /** How long the first attempt may take: until the response headers, or with `wantsText` until the end of the body. */
  readonly timeoutMs: number
  readonly signal: AbortSignal
  readonly wantsText?: boolean
  /** A 404 is retried for `notFoundGraceMs`. Not for requests that name a connection, where it means "unknown connection". */
  readonly hasNotFoundGrace?: boolean
}

/** For requests that the server deduplicates. */
export const retryAlways = () => true

// The codes with which Node, Bun and the operating system report that no connection was established.
const NEVER_SENT =
  /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|E(HOST|NET)UNREACH|UND_ERR_CONNECT_TIMEOUT|ConnectionRefused)$/

/** For requests that must not arrive twice. Browsers never report that a request was not sent, so they retry none. */
export const wasNeverSent = (error: unknown): boolean => {
  const { code, cause } = (error ?? {}) as { code?: unknown; cause?: { code?: unknown } }
  return NEVER_SENT.test(`${cause?.code ?? code}`)
}

/** Looks at the code, since another bundle of this package has another class. */
export function isHttpError(error: unknown): error is SseHttpError {
  return hasCode(error, 'sse_http_error')
}

export function isStreamExpired(error: unknown): boolean {
  return isHttpError(error) && error.status === 409 && error.body === SESSION_EXPIRED
}

interface OutgoingRequest {
  readonly method: string
  readonly headers: Record<string, string>
  /** Read once per attempt. */
  readonly body?: string
}

/**
 * Sends a request until the server accepts it. Rejects with `SseHttpError` for a final status or when the retries run out,
 * with the last error if the request may not be retried, and with the reason of the signal.
 */
export async function sendUntilAccepted(
  message: OutgoingRequest,
  settings: ClientSettings,
  rules: RequestRules,
): Promise<Accepted> {
  const { signal, mayRetry, hasNotFoundGrace } = rules
  const platformError = whyCannotFetch(settings.fetch)
  if (platformError) throw platformError
  const policy = new RetryPolicy(settings)
  if (hasNotFoundGrace) policy.onConnected()
  throwIfAborted(signal)
  try {
    for (let timeouts = 0; ;) {
      const outcome = await sendOnce(message, settings, rules, timeouts)
      if ('text' in outcome) return outcome
      throwIfAborted(signal)
      const { error } = outcome
      if ((isHttpError(error) && policy.isFinal(error.status)) || !mayRetry(error)) throw error
      if (hasCode(error, 'connection_timeout')) timeouts++
      settings.recovery.begin(policy)
      await waitToRetry(policy, outcome, settings.url, signal)
      rules.beforeRetry?.()
    }
  } finally {
    settings.recovery.end(policy)
  }
}

async function sendOnce(
  { method, headers: own, body }: OutgoingRequest,
  { url, fetch = globalThis.fetch, credentials, maxRetries, headersWith, storeCookies }: ClientSettings,
  { timeoutMs, signal, wantsText }: RequestRules,
  timeouts: number,
): Promise<Accepted | FailedAttempt> {
  const exchange = new Exchange()
  const removeAbortListener = onAbort(signal, () => exchange.cut(abortReason(signal)))
  exchange.limitTo(timeoutMs + extraUploadMs(body, timeouts, timeoutMs, maxRetries), 'the request timed out')
  try {
    const response = await exchange.open(async (attemptSignal) => {
      const headers = await headersWith({ ...own, ...(body !== undefined && { 'Content-Type': JSON_TYPE }) })
      throwIfAborted(attemptSignal)
      const init: RequestInit = { method, headers: plainHeaders(headers), signal: attemptSignal }
      if (body !== undefined) init.body = body
      if (credentials !== undefined) init.credentials = credentials
      return fetchFromPage(fetch, url, init)
    })
    storeCookies(response)
    const { ok, status, headers } = response
    // The server responds to a message with 202. Any other success comes from elsewhere, such as a gateway's login page.
    if (wantsText ? ok : status === 202) return { headers, text: wantsText ? await exchange.text() : '' }
    return await readRefusal(`the server responded with ${status}`, response, response.url || url, exchange)
  } catch (error) {
    return { error }
  } finally {
    exchange.finish()
    removeAbortListener()
  }
}

/** Waits for the next attempt. Throws if the signal aborts, the status is final, or the retries run out. */
export async function waitToRetry(
  policy: RetryPolicy,
  failure: FailedAttempt,
  url: string,
  signal: AbortSignal,
): Promise<void> {
  throwIfAborted(signal)
  const { error } = failure
  const status = isHttpError(error) ? error.status : 0
  if (status !== 0 && policy.isFinal(status)) throw error
  if (!(await policy.wait({ ...failure, status }, signal))) {
    throw isHttpError(error) ? error : new SseHttpError('maxRetries exceeded', 0, url, '', error)
  }
  throwIfAborted(signal)
}
