/* Reads the bodies of HTTP requests, and creates responses. */

import { addVary, CACHE_CONTROL } from '../../../server/stream/cache-headers.ts'
import { readText } from '../../../server/stream/read-text.ts'
import { isTooDeep } from '../../../util/json-depth.ts'
import { tooDeepResponse } from '../depth-limit.ts'
import { CONNECTION_HEADER, JSON_TYPE, SESSION_HEADER } from '../wire.ts'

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
 * Returns the JSON value of a request body, or an error response: 413 above `maxBytes`, which is checked before anything is
 * parsed, and 400 for any other failure, including a truncated body.
 */
export async function readJson(request: Request, maxBytes: number): Promise<{ value: unknown } | Response> {
  const tooLarge = () => textResponse(413, 'Content Too Large')
  if (Number(request.headers.get('content-length')) > maxBytes) return tooLarge()
  try {
    // JSON must be valid UTF-8 (RFC 8259, § 8.1). This also rejects if `authorize` has read the body.
    const text = await readText(request, maxBytes, new TextDecoder('utf-8', { fatal: true }))
    if (text === undefined) return tooLarge()
    return isTooDeep(text) ? jsonResponse(400, tooDeepResponse(null)) : { value: JSON.parse(text) }
  } catch {
    return textResponse(400, 'Invalid JSON')
  }
}
