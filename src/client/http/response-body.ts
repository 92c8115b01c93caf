/* Reads what a custom `fetch` returns, which may not be the platform's `Response`. */

import { type CodedError, createError } from '../../util/errors.ts'
import { printUnhandled } from '../../util/print-unhandled.ts'

export type BodyReader = Pick<ReadableStreamDefaultReader<Uint8Array>, 'read' | 'cancel'>

/** As from `node-fetch`. */
interface NodeBody extends AsyncIterable<Uint8Array> {
  destroy?(): void
}

/** Never retried, since the same `fetch` would return the same. */
export class UnreadableResponse extends TypeError implements CodedError {
  readonly code = 'invalid_argument'
}

export function unreadable(cause?: unknown): Error {
  const message = 'fetch must resolve with a Response whose body is an unread stream of bytes'
  return createError('invalid_argument', message, { type: UnreadableResponse, cause })
}

/** Throws only for a success. A wrapper may return anything for a failure, and the retry can then work. */
export function checkResponse(response: Response | undefined): void {
  if (typeof response?.headers?.get === 'function') return
  if (response?.status === undefined ? response?.ok : response.status === 200) throw unreadable()
  if (!response?.ok) printUnhandled('a request failed', unreadable())
}

/** Undefined if the body is not a stream. */
export function readerOf(body: ReadableStream<Uint8Array> | NodeBody): BodyReader | undefined {
  try {
    if ((body as Partial<ReadableStream>).getReader) return (body as ReadableStream<Uint8Array>).getReader()
    const chunks = body[Symbol.asyncIterator]?.()
    return chunks && ({ read: () => chunks.next(), cancel: () => cancelBody(body) } as BodyReader)
  } catch (error) {
    throw unreadable(error)
  }
}

export async function cancelBody(body: object | null | undefined): Promise<void> {
  const stream = body as Partial<BodyReader & NodeBody> | undefined
  await (stream?.cancel ? stream.cancel() : stream?.destroy?.())
}
