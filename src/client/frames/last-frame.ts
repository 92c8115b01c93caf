/* The frames with which a server says why it ends a stream. */

import type { ErrorCode } from '../../util/error-code.ts'
import { createError } from '../../util/errors.ts'

/** The data of a last frame. It may hold anything. */
export interface EndDetails {
  readonly code?: unknown
  readonly error?: unknown
  readonly reason?: unknown
}

export interface StreamEnding {
  /** The stream completes instead of reconnecting. */
  readonly isFinal: boolean
  readonly wasEvicted: boolean
  /** The reason to report if the stream reconnects. */
  readonly error: Error
}

/** Whether a frame without an id is the last one of its connection. */
export function isLastFrame(type: string): boolean {
  return type === 'client_evicted' || type === 'stream_error' || type === 'stream_ended'
}

export function endingOf(type: string, { code, error, reason }: EndDetails, onEvicted: string): StreamEnding {
  const wasEvicted = type === 'client_evicted'
  const isFinal = wasEvicted
    ? onEvicted === 'end'
    : type === 'stream_ended' || code === 'gone' || code === 'session_taken_over'
  const details = error ?? reason
  // Not all that JSON can say can be made into text.
  const message = typeof details === 'string' ? `${type}: ${details}` : type
  // The server's application may have chosen a code of its own.
  const errorCode = (code ?? type) as ErrorCode
  return { isFinal, wasEvicted, error: createError(errorCode, message) }
}
