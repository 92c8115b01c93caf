/* Builds the `Response` that the caller gets. */

import { joinBytes } from '../../../server/stream/join-bytes.ts'
import { RUN_HEADER } from '../wire.ts'
import { CONTENT_TYPE_TAG } from './reply.ts'

/** A copy of the first response with another body. */
export function responseWith(body: ReadableStream<Uint8Array>, first: Response): Response {
  const { status, statusText, url, redirected } = first
  const headers = new Headers([...first.headers])
  // The body has no end mark any more. If it is forwarded, the next client must not take it for a run.
  headers.delete(RUN_HEADER)
  headers.set('content-type', (headers.get('content-type') ?? '').replace(CONTENT_TYPE_TAG, ''))
  const response = new Response(body, { status, statusText, headers })
  if (!response.body) addStreamingBody(response, body)
  return Object.defineProperties(response, { url: { value: url }, redirected: { value: redirected } })
}

/** React Native's `Response` does not support streams: it would turn the body into "[object ReadableStream]". */
function addStreamingBody(response: Response, stream: ReadableStream<Uint8Array>): void {
  let body = stream
  const bytes = (): Promise<Uint8Array> => readAll(body)
  const text = async (): Promise<string> => new TextDecoder().decode(await bytes())
  const arrayBuffer = async (): Promise<ArrayBuffer> => (await bytes()).buffer as ArrayBuffer
  Object.defineProperties(response, { body: { get: () => body }, bodyUsed: { get: () => body.locked } })
  Object.assign(response, {
    bytes,
    text,
    arrayBuffer,
    json: async (): Promise<unknown> => JSON.parse(await text()),
    blob: async (): Promise<Blob> => new Response(await arrayBuffer(), response).blob(),
    clone(): Response {
      const [own, other] = body.tee()
      body = own
      return responseWith(other, response)
    },
  })
}

async function readAll(body: ReadableStream<Uint8Array>): Promise<Uint8Array> {
  const reader = body.getReader()
  const chunks: Uint8Array[] = []
  let size = 0
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    chunks.push(next.value)
    size += next.value.length
  }
  return joinBytes(chunks, size)
}
