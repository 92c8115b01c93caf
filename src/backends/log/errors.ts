import type { ErrorCode } from '../../util/error-code.ts'
import type { CodedError } from '../../util/errors.ts'
import { createError } from '../../util/errors.ts'

/**
 * The backend did not confirm an operation in time. It may still succeed: if the backend stores an in-flight publish, every
 * subscriber receives it, so use an `idempotencyKey` if you retry. `cause` is the driver's last error, if any.
 */
export class BackendUnavailableError extends Error implements CodedError {
  /** Check this instead of using `instanceof`, since the ESM and CommonJS builds have separate classes. */
  readonly code = 'backend_unavailable'

  /** @internal The bus creates these errors. Check `code` to recognize one. */
  constructor(
    what: string,
    timeoutMs: number,
    cause?: unknown,
    summary = `${what} was not confirmed by the backend`,
  ) {
    const reason = reasonOf(cause)
    super(
      `${summary} within ${timeoutMs} ms${reason ? `: ${reason}` : ''}`,
      cause === undefined ? undefined : { cause },
    )
    this.name = 'BackendUnavailableError'
  }
}

/** For a host name with several addresses, such as `localhost`, Node's error has no message of its own. */
export function reasonOf(error: unknown): string | undefined {
  const { message, errors } = Object(error) as Partial<AggregateError>
  return message || (errors?.map?.(reasonOf).join(', ') ?? message)
}

/** The backend refuses something, and will refuse it again. */
export class Refusal<Code extends ErrorCode> extends Error implements CodedError {
  readonly code: Code

  constructor(code: Code, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.code = code
  }
}

export function eventTooLarge(bytes: number, limit: number): RangeError {
  const message = `the event has ${bytes} bytes of JSON, but maxEventBytes is ${limit}`
  return createError('event_too_large', message, { type: RangeError })
}

/** The cause of a publish that failed although the backend works. */
export function overloaded(): Error {
  return createError(
    'backend_unavailable',
    'events are published faster than the backend stores them. Await the publishes in groups, such as 1,000 at a time',
  )
}

/** A driver lacks the optional part of `SharedLog` that a feature needs. */
export function unsupported(feature: string, requirement: string): Error {
  return createError('backend_unsupported', `${feature} requires ${requirement}`)
}

export function readOnlyError(operation: string): Error {
  return createError('read_only', `${operation} is not allowed on a bus that was opened with readOnly`)
}

/** A driver broke the contract of `SharedLog`. */
export function invalidLog(message: string): TypeError {
  return createError('invalid_log', message, { type: TypeError })
}
