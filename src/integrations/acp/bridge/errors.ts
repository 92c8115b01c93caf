/* The JSON-RPC errors that the bridge creates. Each has a `data.code`. */

import type { ErrorCode } from '../../../util/error-code.ts'
import { errorResponse, type Message, ownNotification, RPC_INVALID_REQUEST } from '../messages.ts'
import { NOT_INITIALIZED } from '../wire.ts'

const RPC_PARSE_ERROR = -32_700

export interface ErrorResponse extends Message {
  readonly error: { readonly message: string }
}

export function bridgeError(id: unknown, code: ErrorCode, message: string, rpcCode?: number): ErrorResponse {
  return errorResponse(id, message, { code }, rpcCode) as ErrorResponse
}

export function parseError(): ErrorResponse {
  return bridgeError(null, 'invalid_message', 'Parse error', RPC_PARSE_ERROR)
}

export function invalidMessage(): ErrorResponse {
  return bridgeError(null, 'invalid_message', 'Invalid request', RPC_INVALID_REQUEST)
}

export function batchError(): ErrorResponse {
  return bridgeError(null, 'invalid_message', 'JSON-RPC batches are not supported', RPC_INVALID_REQUEST)
}

export function initializeFailed(id: unknown): ErrorResponse {
  return bridgeError(id, 'not_initialized', NOT_INITIALIZED)
}

/** Replaces a response that cannot be serialized, or that names a session which the connection cannot have. */
export function undeliverable(
  id: unknown,
  code: 'invalid_message' | 'session_limit_exceeded',
): ErrorResponse {
  return bridgeError(id, code, 'no stream is available to deliver the message')
}

/** The last notification on a stream that has ended, or that another transport has taken over. */
export function streamError(code: string): Message {
  return ownNotification('stream_error', { error: code, code })
}
