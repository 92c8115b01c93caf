import { Buffer } from 'node:buffer'
import type { ServerResponse } from 'node:http'
import type { Http2ServerResponse, Http2Session } from 'node:http2'
import type { Chunk } from '../stream/chunk.ts'
import { eventLoop } from '../stream/loop-share.ts'
import { createJoiner } from '../web/join.ts'
import { addedFlush, type NodeResponse } from './exchange.ts'

const buffers = { join: (parts: readonly Uint8Array[], size: number) => Buffer.concat(parts, size) }
/** Separate from the joiner of the streams: each response would displace the burst that the next one's stream asks for. */
const joined = /* @__PURE__ */ createJoiner()

/** Writes the body of a response with backpressure. A client that has gone calls nothing back: see `onDisconnect`. */
export class ResponseWriter {
  /** Called after a `blocked` write, when the response has room again and the event loop has time. */
  onReady: (() => void) | undefined
  readonly res: ServerResponse
  /** The session of HTTP/2. Read at the start, since a stream that has ended does not know it any more. */
  readonly session: Http2Session | undefined
  readonly #flush: (() => void) | undefined
  readonly #onDrain = () => eventLoop.enter(() => this.onReady?.())
  #onFinish: (() => void) | undefined

  constructor(res: NodeResponse) {
    this.res = res as ServerResponse
    this.session = (res as Http2ServerResponse).stream?.session
    this.#flush = addedFlush(res)
    // One listener for all writes: compression middleware moves it to its own stream, from which it cannot be removed.
    res.on('drain', this.#onDrain)
  }

  write(chunk: Chunk): 'ready' | 'blocked' {
    const isReady = this.res.write('parts' in chunk ? joined(buffers, chunk.parts, chunk.length) : chunk)
    this.#flush?.()
    return isReady ? 'ready' : 'blocked'
  }

  /** Ends the response, and calls back when all of it has left. */
  end(onFinish: () => void): void {
    this.#onFinish = onFinish
    this.res.on('finish', onFinish)
    this.res.end()
  }

  /** Removes the listeners. */
  release(): void {
    this.res.removeListener('drain', this.#onDrain)
    if (this.#onFinish) this.res.removeListener('finish', this.#onFinish)
  }
}
