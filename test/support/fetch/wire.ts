/** `faultyFetch` behind a proxy that also loses requests and rewrites headers. */

import { type Fault, faultyFetch } from '../../../src/testing/index.ts'

/** What happens to one request. */
export interface RequestFate {
  /** `request`: it never arrives. `head`: it arrives, and the answer does not. */
  readonly loses?: 'request' | 'head' | undefined
  /** It never arrives, and a gateway answers with this status. */
  readonly gatewayStatus?: number | undefined
  /** The body of the answer breaks after so many bytes. */
  readonly cutAt?: number | undefined
  /** The body breaks after so many milliseconds. */
  readonly cutAfterMs?: number | undefined
  /** It breaks as a complete answer would end. */
  readonly endsCleanly?: boolean | undefined
  /** From `cutAt` on nothing comes, and nothing breaks. */
  readonly stalls?: boolean | undefined
  /** The body comes in pieces of so many bytes. */
  readonly pieces?: number | undefined
  /** A proxy drops the `Range` of the request. */
  readonly dropsRange?: boolean | undefined
  /** A forwarding route responds with 200, whatever the status was. */
  readonly dropsStatus?: boolean | undefined
  /** A gateway rewrites the `Cache-Control` of the answer. */
  readonly rewritesCaching?: boolean | undefined
  /** The server is of another origin, and exposes no headers: a page sees only those that it always may. */
  readonly isOtherOrigin?: boolean | undefined
}

const SAFELISTED = ['cache-control', 'content-type', 'content-length', 'expires', 'last-modified', 'pragma']

export interface FetchWire {
  readonly fetch: typeof fetch
  /** All requests so far, the lost ones, too. */
  readonly requests: Request[]
}

/** A body of these chunks, each of which is written when it is asked for. */
export function streamOf(chunks: Iterable<string | Uint8Array>): ReadableStream<Uint8Array<ArrayBuffer>> {
  const iterator = chunks[Symbol.iterator]()
  return new ReadableStream(
    {
      pull(controller) {
        const { done, value } = iterator.next()
        if (done) controller.close()
        else
          controller.enqueue(
            typeof value === 'string' ? new TextEncoder().encode(value) : new Uint8Array(value),
          )
      },
    },
    { highWaterMark: 0 },
  )
}

type Handler = (request: Request) => Response | Promise<Response>

export function fetchWire(handler: Handler, nextFate: () => RequestFate = () => ({})): FetchWire {
  const requests: Request[] = []
  return {
    requests,
    fetch: async (input, init) => {
      const fate = nextFate()
      const sent = new Request(input, { duplex: 'half', ...init } as RequestInit)
      requests.push(sent)
      if (fate.loses === 'request') throw new TypeError('fetch failed')
      const headers = new Headers(sent.headers)
      if (fate.dropsRange) headers.delete('range')
      const connection = new AbortController()
      sent.signal.throwIfAborted()
      sent.signal.addEventListener('abort', () => connection.abort(sent.signal.reason))
      const send = faultyFetch(handler, [faultOf(fate)], { chunkBytes: fate.pieces })
      const response = await send(sent, { headers, signal: connection.signal })
      if (fate.loses === 'head') {
        connection.abort()
        throw new TypeError('fetch failed')
      }
      if (fate.cutAfterMs !== undefined)
        setTimeout(() => connection.abort(new TypeError('terminated')), fate.cutAfterMs)
      if (!response.body) return response
      if (fate.rewritesCaching) response.headers.set('cache-control', 'private')
      if (fate.isOtherOrigin) {
        for (const name of [...response.headers.keys()]) {
          if (!SAFELISTED.includes(name)) response.headers.delete(name)
        }
      }
      return fate.dropsStatus ? new Response(response.body, { headers: response.headers }) : response
    },
  }
}

function faultOf({ gatewayStatus, cutAt = Infinity, stalls, endsCleanly }: RequestFate): Fault {
  if (gatewayStatus) return { kind: 'status', status: gatewayStatus }
  if (stalls) return { kind: 'stall', afterBytes: cutAt }
  return { kind: endsCleanly ? 'close' : 'reset', afterBytes: cutAt }
}
