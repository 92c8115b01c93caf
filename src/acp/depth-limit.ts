/* The nesting limit for messages, applied wherever one enters the bridge or the client. */

import { createError } from '../util/errors.ts'
import { MAX_JSON_DEPTH, toJson } from '../util/json-depth.ts'
import {
  errorResponse,
  fieldsOf,
  isRequest,
  isResponse,
  keyOf,
  type Message,
  RPC_INVALID_REQUEST,
} from './messages.ts'

const TOO_DEEP = `the message is nested more than ${MAX_JSON_DEPTH} levels deep`

export function tooDeepError(): Error {
  return createError('too_deep', TOO_DEEP, { type: RangeError })
}

export function tooDeepResponse(id: unknown): Message {
  return errorResponse(id, TOO_DEEP, { code: 'too_deep' }, RPC_INVALID_REQUEST)
}

/**
 * Returns the message to pass on, if any. Nobody is left waiting for one that is too deep: a response is replaced by an error, and
 * the sender of a request gets one through `respond`.
 */
export function limitDepth(message: Message, respond: (error: Message) => void): Message | undefined {
  if (!exceedsLimit(message)) return message
  if (isRequest(message)) respond(tooDeepResponse(message.id))
  return isResponse(message) && keyOf(message.id) !== '' ? tooDeepResponse(message.id) : undefined
}

function exceedsLimit(message: Message): boolean {
  try {
    toJson(message)
    return false
  } catch (error) {
    return fieldsOf(error).code === 'too_deep'
  }
}
