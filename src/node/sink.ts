import type { ServerResponse } from 'node:http'
import type { Http2ServerResponse, Http2Session } from 'node:http2'
import type { BytePump, EndReason, Sink } from '../stream/byte-pump.ts'
import { addedFlush, type NodeRequest, type NodeResponse, nodeLoop, onDisconnect, tear } from './exchange.ts'

/**
 * A response as the sink of a stream. The first event that says that the client has gone counts, and every listener goes with
 * the stream.
 */
export class NodeSink implements Sink {
  readonly #res: ServerResponse
  readonly #pump: BytePump
  readonly #flush: (() => void) | undefined
  readonly #forgetClient: () => void
  readonly #onClosed: () => void
  /** The session of HTTP/2. Read at the start, since a stream that has ended does not know it any more. */
  readonly #session: Http2Session | undefined
  readonly #onDrain: () => void
  #onFinish: (() => void) | undefined

  /** `onClosed` is called last, when nothing listens to the response any more. */
  constructor(req: NodeRequest, res: NodeResponse, pump: BytePump, onClosed: () => void) {
    this.#res = res as ServerResponse
    this.#pump = pump
    this.#flush = addedFlush(res)
    this.#forgetClient = onDisconnect(req, res, () => pump.onClosed('disconnected'))
    this.#onClosed = onClosed
    this.#onDrain = () => nodeLoop.enter(() => pump.onReady())
    res.on('drain', this.#onDrain)
    this.#session = (res as Http2ServerResponse).stream?.session
  }

  write(chunk: Uint8Array): 'ready' | 'blocked' {
    const isReady = this.#res.write(chunk)
    this.#flush?.()
    return isReady ? 'ready' : 'blocked'
  }

  unsentBytes(): number {
    // A large write leaves piece by piece, which only the handle knows. Node's own idle timeout asks it, too.
    const { _handle } = (this.#res.socket ?? {}) as { _handle?: { writeQueueSize?: number } }
    return this.#res.writableLength + (_handle?.writeQueueSize ?? 0)
  }

  finish(): void {
    this.#onFinish = () => this.#pump.onClosed()
    this.#res.on('finish', this.#onFinish)
    this.#res.end()
  }

  abort(): void {
    // HTTP/2 says `aborted` before it has told the client. A response that is destroyed then would never tell it.
    this.#forgetClient()
    tear(this.#res)
  }

  onClosed(reason: EndReason): void {
    const res = this.#res
    this.#forgetClient()
    res.removeListener('drain', this.#onDrain)
    if (this.#onFinish) res.removeListener('finish', this.#onFinish)
    // Nothing else ends the response of a client that has gone.
    if (!res.writableEnded) res.destroy()
    // HTTP/2 has no `Connection: close`: `server.close()` would wait for the client to leave.
    if (reason === 'closed') this.#session?.close()
    this.#onClosed()
  }
}
