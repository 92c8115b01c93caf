import type { CodedError } from '../../util/errors.ts'
import { createError } from '../../util/errors.ts'

/**
 * The message was not stored: it is not JSON-serializable, it is nested too deeply, or the bus has ended. Identify this
 * error by its `code`.
 */
export class EventRejectedError extends Error implements CodedError {
  /** Identifies this error in every build of the package. */
  readonly code = 'event_rejected'

  constructor() {
    super(
      'the message was not stored: it is not JSON-serializable, it is nested too deeply, or the bus has ended',
    )
    this.name = 'EventRejectedError'
  }
}

/** The error of a replay that cannot be completed. */
export function replayFailure(code: 'replay_gap' | 'backend_unavailable', message: string): Error {
  return createError(code, message)
}
