/* The nesting limit for messages, applied wherever one enters the bridge or the client. */

import { createError } from '../../util/errors.ts'
import { MAX_JSON_DEPTH } from '../../util/json-depth.ts'
import { errorResponse, isRequest, isResponse, keyOf, type Message, RPC_INVALID_REQUEST } from './messages.ts'

const TOO_DEEP = `the message is nested more than ${MAX_JSON_DEPTH} levels deep`

export function tooDeepError(): Error {
  return createError('too_deep', TOO_DEEP, { type: RangeError })
}

export function tooDeepResponse(id: unknown): Message {
  return errorResponse(id, TOO_DEEP, { code: 'too_deep' }, RPC_INVALID_REQUEST)
}

/**
 * Returns the message to forward, if any. Nobody is left waiting for one that is too deep: a response is replaced by an error, and
 * the sender of a request gets one through `respond`.
 */
export function limitDepth(message: Message, respond: (error: Message) => void): Message | undefined {
  if (!exceedsLimit(message)) return message
  if (isRequest(message)) respond(tooDeepResponse(message.id))
  return isResponse(message) && keyOf(message.id) !== '' ? tooDeepResponse(message.id) : undefined
}

function exceedsLimit(message: Message): boolean {
  try {
    return isDeeperThan(MAX_JSON_DEPTH, message)
  } catch {
    // A getter or `toJSON` threw. Serializing the message will fail too, and is reported there.
    return false
  }
}

/** Whether the JSON of `object` has more than `levels` levels. Stops at that depth, so it also ends for a cycle. */
function isDeeperThan(levels: number, object: object): boolean {
  const { toJSON } = object as { toJSON?: unknown }
  const value: unknown = typeof toJSON === 'function' ? toJSON.call(object, '') : object
  if (!isObject(value)) return false
  if (levels === 0) return true
  if (Array.isArray(value)) return value.some((item) => isObject(item) && isDeeperThan(levels - 1, item))
  for (const key in value) {
    const item = value[key]
    if (isObject(item) && Object.hasOwn(value, key) && isDeeperThan(levels - 1, item)) return true
  }
  return false
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null
}
