import type { ErrorCode } from './error-code.ts'

export interface CodedError<Code extends ErrorCode = ErrorCode> extends Error {
  readonly code: Code
}

interface ErrorDetails {
  /** Default: `Error`. */
  readonly type?: new (
    message: string,
    options?: { cause?: unknown },
  ) => Error
  readonly cause?: unknown
  /** Any other member becomes a property of the error. */
  readonly [property: string]: unknown
}

/** Creates every error of this package that has no class of its own. */
export function createError<Code extends ErrorCode>(
  code: Code,
  message: string,
  { type = Error, cause, ...properties }: ErrorDetails = {},
): CodedError<Code> {
  return Object.assign(new type(message, cause === undefined ? undefined : { cause }), { code }, properties)
}

/** A `TypeError` for an argument, an option, or what a callback returned. The message must name it. */
export function invalidArgument(message: string, cause?: unknown): CodedError<'invalid_argument'> {
  return createError('invalid_argument', message, { type: TypeError, cause })
}

/** Like `invalidArgument`, but a `RangeError`: the value has the right type. */
export function outOfRange(message: string): CodedError<'invalid_argument'> {
  return createError('invalid_argument', message, { type: RangeError })
}

/** Identifies an error without `instanceof`, since another bundle of this package has other classes. */
export function hasCode(error: unknown, code: ErrorCode): boolean {
  return (error as { code?: unknown } | null | undefined)?.code === code
}
