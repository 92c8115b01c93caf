import type { CodedError } from '../util/errors.ts'
import { createError } from '../util/errors.ts'

/**
 * The stream failed permanently: the server returned an error or a non-SSE response, or retries were exhausted. If the
 * last attempt got no response, `cause` is its error.
 */
export class SseHttpError extends Error implements CodedError {
  readonly code = 'sse_http_error'
  /** The status of the last response; 0 if there was none. */
  readonly status: number
  /** The URL of the last response, after redirects. */
  readonly url: string
  /** The last response body, truncated to 65,536 characters. Empty for an event stream. */
  readonly body: string

  constructor(message: string, status: number, url: string, body: string, cause?: unknown) {
    super(message, { cause })
    this.name = 'SseHttpError'
    this.status = status
    this.url = url
    this.body = body
  }
}

/** For a block that is skipped. The stream goes on. */
export function blockTooLarge(): RangeError {
  return createError('too_large', 'a block is larger than maxBufferSize', { type: RangeError })
}
