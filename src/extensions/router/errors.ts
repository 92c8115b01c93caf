/* The errors of waits, handlers and routers. Each has a `code`, since a class of one bundle is unknown to another. */

import type { CodedError } from '../../util/errors.ts'
import { createError } from '../../util/errors.ts'

/**
 * Rejects a wait of `AwaitService` that received no reply within `timeoutMs`. Check `code` instead of using
 * `instanceof`, because the ESM and CommonJS builds have separate classes.
 */
export class AwaitTimeoutError extends Error implements CodedError {
  /** Identifies this error in every build of the package. */
  readonly code = 'await_timeout'

  constructor(type: string, timeoutMs: number) {
    super(`no event ${type} within ${timeoutMs} ms`)
    this.name = 'AwaitTimeoutError'
  }
}

/** Something was used, or waited for, after its end. */
export function stoppedError(what: string): Error {
  return createError('stopped', `${what} is stopped`)
}

/** Named like the errors of the platform's own aborts. Its cause is the signal's reason. */
export function abortError({ reason }: AbortSignal): Error {
  return createError('aborted', 'the wait was aborted', { name: 'AbortError', cause: reason })
}

export function invalidPattern(message: string): TypeError {
  return createError('invalid_pattern', message, { type: TypeError })
}
