/* The requests of a client that are no event streams. Each is repeated until the server has taken it, where that is safe. */

import {
  abortReason,
  Exchange,
  type FailedAttempt,
  plainHeaders,
  RetryPolicy,
  readRefusal,
  SseHttpError,
  throwIfAborted,
} from '../../client/internal.ts'
import { hasCode } from '../../util/errors.ts'
import { onAbort } from '../../util/on-abort.ts'
import { JSON_TYPE } from '../wire.ts'
import type { ClientSettings } from './options.ts'

export interface Accepted {
  readonly headers: Headers
  /** The text of the answer, where it was asked for. */
  readonly text: string
}

export interface PostRules {
  /** Whether a request that failed like this may be sent again. */
  readonly mayRepeat: (error: unknown) => boolean
  /** How long each attempt may take: to the head of the answer, or to its end where the text is wanted. */
  readonly timeoutMs: number
  readonly signal: AbortSignal
  readonly wantsText?: boolean
  /** A 404 is retried for `notFoundGraceMs`. Not for requests that name a connection, where it means "unknown connection". */
  readonly hasNotFoundGrace?: boolean
}

/** For what the server runs once, however often it arrives. */
export const repeatAlways = () => true

// The codes with which Node, Bun and the systems below them say that there never was a connection.
const NEVER_SENT =
  /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|E(HOST|NET)UNREACH|UND_ERR_CONNECT_TIMEOUT|ConnectionRefused)$/

/** For what must not arrive twice. A browser never says that a request was not sent, so there nothing is repeated. */
export const repeatIfNeverSent = (error: unknown): boolean => {
  const { code, cause } = (error ?? {}) as { code?: unknown; cause?: { code?: unknown } }
  return NEVER_SENT.test(`${cause?.code ?? code}`)
}

/** Looks at the code, since another bundle of this package has another class. */
export function isHttpError(error: unknown): error is SseHttpError {
  return hasCode(error, 'sse_http_error')
}

export interface OutgoingRequest {
  readonly method: string
  readonly headers: Record<string, string>
  readonly body?: string
}

/**
 * Sends a request until the server accepts it. Rejects with `SseHttpError` for a final refusal and when the retries are spent,
 * with the error of `fetch` where the request may not be repeated, and with the reason of the signal.
 */
export async function sendUntilAccepted(
  message: OutgoingRequest,
  settings: ClientSettings,
  rules: PostRules,
): Promise<Accepted> {
  const { signal, mayRepeat, hasNotFoundGrace } = rules
  const policy = new RetryPolicy(settings)
  if (hasNotFoundGrace) policy.onConnected()
  throwIfAborted(signal)
  for (;;) {
    const outcome = await sendOnce(message, settings, rules)
    if ('text' in outcome) return outcome
    throwIfAborted(signal)
    const { error } = outcome
    if ((isHttpError(error) && policy.isFinal(error.status)) || !mayRepeat(error)) throw error
    await waitToRetry(policy, outcome, settings.url, signal)
  }
}

async function sendOnce(
  { method, headers: own, body }: OutgoingRequest,
  { url, fetch = globalThis.fetch, credentials, headersWith, keepCookies }: ClientSettings,
  { timeoutMs, signal, wantsText }: PostRules,
): Promise<Accepted | FailedAttempt> {
  const exchange = new Exchange()
  const forgetSignal = onAbort(signal, () => exchange.cut(abortReason(signal)))
  exchange.limitTo(timeoutMs, 'the request timed out')
  try {
    const response = await exchange.open(async (cut) => {
      const headers = await headersWith({ ...own, ...(body !== undefined && { 'Content-Type': JSON_TYPE }) })
      throwIfAborted(cut)
      const init: RequestInit = { method, headers: plainHeaders(headers), signal: cut }
      if (body !== undefined) init.body = body
      if (credentials !== undefined) init.credentials = credentials
      return fetch(url, init)
    })
    keepCookies(response)
    const { ok, status, headers } = response
    // The server answers 202 to a message. Any other success comes from something else, like the login page of a gateway.
    if (wantsText ? ok : status === 202) return { headers, text: wantsText ? await exchange.text() : '' }
    return await readRefusal(`the server responded with ${status}`, response, response.url || url, exchange)
  } catch (error) {
    return { error }
  } finally {
    exchange.finish()
    forgetSignal()
  }
}

/** Waits for the next attempt. Throws if the signal aborts, the status is final, or the retries are spent. */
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
