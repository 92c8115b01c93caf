/* Reads the bodies of HTTP requests, and creates responses. */

import { addVary, CACHE_CONTROL } from '../../../server/stream/cache-headers.ts'
import { printIfRead } from '../../../server/stream/read-text.ts'
import type { Uploads } from '../../../server/stream/uploads.ts'
import { isTooDeep } from '../../../util/json-depth.ts'
import { weigh } from '../agent/pending-messages.ts'
import { tooDeepResponse } from '../depth-limit.ts'
import { isMessage, type Message } from '../messages.ts'
import { CONNECTION_HEADER, exceedsMaxBodyBytes, JSON_TYPE, SESSION_HEADER } from '../wire.ts'
import { batchError } from './errors.ts'

/** All clients of a bridge use one URL, so only these tell their responses apart. */
const SELECTING_HEADERS = ['Accept', 'Last-Event-ID', CONNECTION_HEADER, SESSION_HEADER]

export function createResponse(status: number, body: BodyInit | undefined, given?: HeadersInit): Response {
  const headers = new Headers(given)
  headers.set('cache-control', CACHE_CONTROL)
  addVary(headers, SELECTING_HEADERS)
  return new Response(body, { status, headers })
}

export function textResponse(status: number, text: string, headers: Record<string, string> = {}): Response {
  return createResponse(status, text, headers)
}

export function jsonResponse(status: number, value: unknown, headers: Record<string, string> = {}): Response {
  return textResponse(status, JSON.stringify(value), { 'content-type': JSON_TYPE, ...headers })
}

/** The HTTP response to an accepted message. The agent's JSON-RPC response arrives on a stream. */
export function accepted(): Response {
  return createResponse(202, undefined)
}

export function unavailable(reason: string): Response {
  return textResponse(503, reason, { 'retry-after': '15' })
}

export function unknownConnection(): Response {
  return textResponse(404, 'Unknown Acp-Connection-Id')
}

/**
 * Returns the message in a request's body, or an error response: 413 above `maxBytes`, 503 if uploads take too much memory, and 400 for
 * any other failure, including a truncated body.
 */
export async function readMessage(
  request: Request,
  uploads: Uploads,
  maxBytes: number,
): Promise<Message | Response> {
  printIfRead(request)
  const result = await uploads
    .with(request, ({ bytes }) => parseBody(bytes))
    .catch(() => textResponse(400, 'Invalid JSON'))
  if (result === 'request_too_large') return textResponse(413, exceedsMaxBodyBytes(maxBytes))
  if (result === 'unavailable')
    return textResponse(503, "uploads exceed the limit for the server's heap", { 'retry-after': '1' })
  return result
}

/** Throws unless the body is JSON in valid UTF-8 (RFC 8259, § 8.1). */
function parseBody(bytes: Uint8Array): Message | Response {
  const text = new TextDecoder('utf-8', { fatal: true }).decode(bytes)
  if (isTooDeep(text)) return jsonResponse(400, tooDeepResponse(null))
  const message: unknown = JSON.parse(text)
  if (Array.isArray(message)) return jsonResponse(400, batchError())
  if (!isMessage(message)) return textResponse(400, 'Invalid JSON-RPC message')
  weigh(message, text)
  return message
}
