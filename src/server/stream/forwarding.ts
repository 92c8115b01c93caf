/* Headers that become wrong when a response is forwarded over another connection. */

/** RFC 9110, section 7.6.1. HTTP/2 forbids them. */
const HOP_BY_HOP = [
  'connection',
  'http2-settings',
  'keep-alive',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
]

export function withoutHopByHop(headers: Headers): Headers {
  const dropped = [...HOP_BY_HOP, ...tokensOf(headers.get('connection'))]
  return new Headers([...headers].filter(([name]) => !dropped.includes(name)))
}

/**
 * Corrects the headers of a response that came from `fetch`, which decodes the body but keeps `Content-Encoding`. Any other value is
 * returned as it is.
 */
export function forwardable(response: Response): Response {
  if (!response?.url || response.bodyUsed || response.body?.locked) return response
  const { body, status, statusText } = response
  // The constructor refuses these, such as the 101 of a WebSocket.
  if (status < 200 || status > 599) return response
  const headers = withoutHopByHop(response.headers)
  const codings = tokensOf(headers.get('content-encoding'))
  if (codings.length > 0 && codings.every(isDecodedByFetch)) {
    headers.delete('content-encoding')
    headers.delete('content-length')
  }
  const copy = new Response([204, 205, 304].includes(status) ? null : body, { status, statusText, headers })
  if (body) sourceResponses.set(body, response)
  return copy
}

/** Node cancels the unread body of a fetched response that is garbage collected. */
const sourceResponses = /* @__PURE__ */ new WeakMap<ReadableStream, Response>()

function isDecodedByFetch(coding: string): boolean {
  if ('Deno' in globalThis) return coding === 'gzip' || coding === 'br'
  return /^(x-gzip|gzip|deflate|br|zstd|identity)$/.test(coding)
}

function tokensOf(list: string | null): string[] {
  return list?.toLowerCase().match(/[^\s,]+/g) ?? []
}
