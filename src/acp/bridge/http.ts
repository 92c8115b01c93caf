/* Bodies of requests and responses of the bridge. */

import { isTooDeep } from '../../util/json-depth.ts'
import { tooDeepResponse } from '../depth-limit.ts'
import { JSON_TYPE } from '../wire.ts'

/** Plain text: why a request is refused. */
export function textResponse(status: number, text: string, headers: Record<string, string> = {}): Response {
  return new Response(text, { status, headers })
}

export function jsonResponse(status: number, value: unknown, headers: Record<string, string> = {}): Response {
  return textResponse(status, JSON.stringify(value), { 'content-type': JSON_TYPE, ...headers })
}

/** The answer to every message that the bridge has taken in. What the agent answers comes on a stream. */
export function accepted(): Response {
  return new Response(null, { status: 202 })
}

/**
 * The JSON value in the body of a request, or the response that refuses it: 413 above `maxBytes`, which is checked before
 * anything is parsed, and 400 for all else, a body that breaks off included.
 */
export async function readJson(request: Request, maxBytes: number): Promise<{ value: unknown } | Response> {
  const tooLarge = () => textResponse(413, 'Content Too Large')
  if (Number(request.headers.get('content-length')) > maxBytes) return tooLarge()
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  // JSON must be valid UTF-8 (RFC 8259, § 8.1).
  const decoder = new TextDecoder('utf-8', { fatal: true })
  let text = ''
  let size = 0
  try {
    // Throws if `authorize` reads the body.
    reader = request.body?.getReader()
    while (reader) {
      const { done, value } = await reader.read()
      if (done) break
      size += value.length
      if (size > maxBytes) {
        reader.cancel().catch(() => {})
        return tooLarge()
      }
      text += decoder.decode(value, { stream: true })
    }
    if (isTooDeep(text)) return jsonResponse(400, tooDeepResponse(null))
    return { value: JSON.parse(text + decoder.decode()) }
  } catch {
    reader?.cancel().catch(() => {})
    return textResponse(400, 'Invalid JSON')
  }
}
