import { Buffer } from 'node:buffer'
import type { ServerResponse } from 'node:http'
import type { Http2ServerResponse, Http2Session } from 'node:http2'
import type { Server } from 'node:net'
import type { Chunk } from '../stream/chunk.ts'
import { eventLoop, type Paced } from '../stream/loop-share.ts'
import type { Setback } from '../stream/setback.ts'
import { createJoiner } from '../web/feed/join.ts'
import { addedFlush, type NodeResponse, serverOf } from './exchange.ts'
import { sendAway } from './send-away.ts'

const buffers = { join: (parts: readonly Uint8Array[], size: number) => Buffer.concat(parts, size) }
/** Separate from the joiner of the streams: each response would displace the burst that the next one's stream asks for. */
const joined = /* @__PURE__ */ createJoiner()

/** A response, the stream of an HTTP/2 response, or the compressor of a middleware. */
interface Drainable {
  readonly writableNeedDrain?: boolean
  readonly stream?: Drainable
}

/** Writes the body of a response with backpressure. A client that has gone calls nothing back: see `onDisconnect`. */
export class ResponseWriter {
  /** Called after a `blocked` write, when the response has room again and the event loop has time. */
  onReady: (() => void) | undefined
  readonly res: ServerResponse
  // Read at the start, since a response that has ended does not know them any more.
  readonly #session: Http2Session | undefined
  readonly #server: Server | undefined
  readonly #flush: (() => void) | undefined
  readonly #onDrain: () => void
  /** What emits the `drain` that this writer hears. A test's stub may return nothing from `on`. */
  readonly #drainable: Drainable | undefined
  #onFinish: (() => void) | undefined

  /** Unless `body.isLive`, the response shares the event loop with other bulk transfers. */
  constructor(res: NodeResponse, body: Paced) {
    this.res = res as ServerResponse
    this.#session = (res as Http2ServerResponse).stream?.session
    this.#server = serverOf(res.req)
    this.#onDrain = () => eventLoop.enter(() => this.onReady?.(), body)
    this.#flush = addedFlush(res)
    // One listener for all writes: compression middleware moves it to its own stream, from which it cannot be removed.
    this.#drainable = res.on('drain', this.#onDrain)
  }

  write(chunk: Chunk): 'ready' | 'blocked' {
    // The application may have ended the response. Node would emit an error.
    if (this.res.writableEnded) return 'blocked'
    const result: unknown = this.res.write(
      'parts' in chunk ? joined(buffers, chunk.parts, chunk.length) : chunk,
    )
    this.#flush?.()
    // Many loggers wrap `write`, and drop its result.
    const isReady = typeof result === 'boolean' ? result : !this.#needsDrain
    return isReady ? 'ready' : 'blocked'
  }

  get #needsDrain(): boolean {
    return (this.#drainable?.writableNeedDrain ?? this.#drainable?.stream?.writableNeedDrain) === true
  }

  /** Ends the response, and calls back when all of it has left. */
  end(onFinish: () => void): void {
    this.#onFinish = onFinish
    this.res.on('finish', onFinish)
    this.res.end()
  }

  sendAway(setback: Setback): void {
    sendAway(this.res, setback, this.#session)
  }

  /** To be called when an event stream has ended. */
  closeConnectionIfUnwanted(isBusClosed: boolean): void {
    // `server.close()` closes only the connections that are idle at that moment, and would wait for this one.
    // An HTTP/2 server may not close idle sessions either.
    if (this.#server?.listening === false || (this.#session && isBusClosed)) this.sendAway('unavailable')
  }

  /** Removes the listeners. */
  release(): void {
    this.res.removeListener('drain', this.#onDrain)
    if (this.#onFinish) this.res.removeListener('finish', this.#onFinish)
  }
}
