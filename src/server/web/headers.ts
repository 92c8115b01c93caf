/* The headers of an SSE response. */

import { invalidArgument } from '../../util/errors.ts'
import { addVary, CACHE_CONTROL } from '../stream/cache-headers.ts'

/** Headers in the forms that frameworks use, including numbers, arrays for repeated headers, and undefined values. */
export type ResponseHeaders =
  Readonly<Record<string, string | number | readonly string[] | undefined>> | Headers

/** HTTP/2 forbids them. In HTTP/1.1 they belong to the server, which owns the connection. */
const HEADERS_OF_THE_CONNECTION =
  /^(transfer-encoding|content-encoding|content-length|connection|keep-alive)$/i

const DEFAULT_HEADERS = {
  'content-type': 'text/event-stream',
  'cache-control': CACHE_CONTROL,
  'x-accel-buffering': 'no',
}

const SELECTING_HEADERS = ['Last-Event-ID', 'SSE-Poll', 'SSE-Ephemeral']

export function responseHeaders(given: ResponseHeaders = {}): Headers {
  const headers = new Headers()
  const entries = typeof given.forEach === 'function' ? (given as Headers) : Object.entries(given)
  for (const [name, values] of entries) {
    if (HEADERS_OF_THE_CONNECTION.test(name)) throw invalidArgument(`headers must not set ${name}`)
    for (const value of [values].flat()) {
      // `Headers` would take it, Node does not.
      if (/[^\t -~\x80-\xff]/.test(`${value}`)) {
        throw invalidArgument(`headers must not contain control characters: ${name}`)
      }
      if (value !== undefined) headers.append(name, `${value}`)
    }
  }
  for (const [name, value] of Object.entries(DEFAULT_HEADERS)) {
    if (!headers.has(name)) headers.set(name, value)
  }
  addVary(headers, SELECTING_HEADERS)
  return headers
}
