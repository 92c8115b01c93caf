/* Interprets response headers. See `../wire.ts` for the format. */

import type { Exchange } from '../../../client/http/exchange.ts'
import { retryAfterMsOf } from '../../../client/http/refusal.ts'
import type { FailedAttempt } from '../../../client/retry/retry-policy.ts'
import type { ErrorCode } from '../../../util/error-code.ts'
import { createError } from '../../../util/errors.ts'
import { RUN_HEADER, STATUS_OF } from '../wire.ts'

export const CONTENT_TYPE_TAG = /; resumable=(\w+)/

/** The outcome of one request: a response with an unread body, or a network error. `error` is what to throw if it is unwanted. */
export interface Reply extends FailedAttempt {
  readonly exchange: Exchange
  readonly response?: Response
  /** 0 if there is no response. */
  readonly status: number
  /** The response comes from `resumable`. */
  readonly isOurs?: boolean
  /** Set if the body is that of a run. */
  readonly runId?: string | undefined
  /** The code with which `resumable` refused the request. */
  readonly refusal?: string | undefined
}

export function replyOf(exchange: Exchange, response: Response): Reply {
  const { headers } = response
  const tag = headers.get(RUN_HEADER) || CONTENT_TYPE_TAG.exec(headers.get('content-type') ?? '')?.[1]
  // A forwarding route may have replaced the status of a refusal with 200.
  const lostStatus = response.ok ? Object.entries(STATUS_OF).find(([code]) => code === tag)?.[1] : undefined
  const status = lostStatus ?? response.status
  const ok = response.ok && !lostStatus
  const refusal = ok ? undefined : tag
  return {
    exchange,
    response,
    status,
    isOurs: tag !== undefined,
    // `none` marks a response without a body.
    runId: ok && tag !== 'none' && response.body !== null ? tag : undefined,
    refusal,
    retryAfterMs: retryAfterMsOf(headers),
    get error() {
      return responseError(refusal ?? 'http_error', status)
    },
  }
}

/** `unavailable` is the only refusal that a retry can fix. */
export function isFinalRefusal({ refusal }: Reply): boolean {
  return refusal !== undefined && refusal !== 'unavailable'
}

export function responseError(code: string, status: number): Error {
  const message = `resumable request failed: ${code} (status ${status})`
  // Like `fetch`, report a failure on the way to the server as a TypeError.
  return createError(code as ErrorCode, message, { type: code === 'http_error' ? TypeError : Error, status })
}
