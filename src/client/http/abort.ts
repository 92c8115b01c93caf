/* React Native's `AbortSignal` has neither `reason` nor `throwIfAborted`, so clients use these functions instead. */

import type { ErrorCode } from '../../util/error-code.ts'
import { createError } from '../../util/errors.ts'

/** An error that client libraries recognise as an abort. Not a `DOMException`, which React Native may lack. */
export function abortError(message = 'This operation was aborted', code: ErrorCode = 'aborted'): Error {
  return createError(code, message, { name: 'AbortError' })
}

export function abortReason(signal: AbortSignal): unknown {
  return signal.reason === undefined ? abortError() : signal.reason
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw abortReason(signal)
}
