/** A `fetch` that calls a handler in this process, over a path that loses and cuts what a test says. */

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
      if (fate.gatewayStatus) return new Response(null, { status: fate.gatewayStatus })
      sent.signal.throwIfAborted()
      const connection = new AbortController()
      const headers = new Headers(sent.headers)
      if (fate.dropsRange) headers.delete('range')
      const arrived = new Request(sent, { headers, signal: connection.signal })
      const aborted = new Promise<never>((_, reject) => {
        sent.signal.addEventListener('abort', () => {
          connection.abort()
          reject(sent.signal.reason)
        })
      })
      aborted.catch(() => {})
      const response = await Promise.race([handler(arrived), aborted])
      if (fate.loses === 'head') {
        connection.abort()
        void response.body?.cancel()
        throw new TypeError('fetch failed')
      }
      if (!response.body) return response
      const answer = new Response(carried(response.body, fate, connection, aborted), response)
      if (fate.rewritesCaching) answer.headers.set('cache-control', 'private')
      if (fate.isOtherOrigin) {
        for (const name of [...answer.headers.keys()]) {
          if (!SAFELISTED.includes(name)) answer.headers.delete(name)
        }
      }
      return answer
    },
  }
}

function carried(
  body: ReadableStream<Uint8Array>,
  { cutAt = Infinity, cutAfterMs, endsCleanly, stalls, pieces = Infinity }: RequestFate,
  connection: AbortController,
  aborted: Promise<never>,
): ReadableStream<Uint8Array> {
  const reader = body.getReader()
  let passed = 0
  const hangUp = () => {
    connection.abort()
    reader.cancel().catch(() => {})
  }
  aborted.catch(hangUp)
  const late = new Promise<never>((_, reject) => {
    if (cutAfterMs !== undefined) setTimeout(() => reject(new TypeError('terminated')), cutAfterMs)
  })
  late.catch(hangUp)
  let rest = new Uint8Array()
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        if (rest.length === 0) {
          const { done, value } = await Promise.race([reader.read(), aborted, late])
          if (done) return controller.close()
          rest = new Uint8Array(value)
        }
        const size = Math.min(rest.length, pieces, cutAt - passed)
        if (size > 0) controller.enqueue(rest.slice(0, size))
        rest = rest.slice(size)
        passed += size
        if (passed < cutAt) return
        if (stalls) await aborted
        hangUp()
        if (endsCleanly) controller.close()
        else controller.error(new TypeError('terminated'))
      },
      cancel: hangUp,
    },
    { highWaterMark: 0 },
  )
}
