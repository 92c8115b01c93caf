/*
 * A WebSocket as the transport of a connection's stream (stream.ts): one message in each text frame.
 *
 * For a client that can resume, each message carries the cursor after it. A response carries the cursor before it, so it may be
 * resent after a reconnect, and the client drops the duplicate.
 */

import type { BusEvent } from '../../../core/api/event.ts'
import { payloadJson } from '../../../core/payload/encoding-cache.ts'
import { cursorText } from '../../../protocol/cursor.ts'
import { WebSocketTransport } from '../../../server/session/ws-transport.ts'
import { type TransportStream, transportClosedError } from '../../../server/stream/transport.ts'
import { after } from '../../../util/timer.ts'
import { notification } from '../messages.ts'
import { HEARTBEAT_METHOD } from '../socket-wire.ts'
import { streamError } from './errors.ts'
import { CLOSE, type ServerSocket, type ServerWebSocket } from './socket.ts'
import { REPLAY_COMPLETE } from './stream.ts'
import { WriteBatch } from './write-batch.ts'

/** Below this many buffered bytes, `send` does not wait for the socket. Awaiting each message takes longer than sending it. */
const MAX_UNSENT_BYTES = 16_384

const HEARTBEAT_FRAME = JSON.stringify(notification(HEARTBEAT_METHOD, {}))

export class SocketTransport implements TransportStream {
  readonly closed: Promise<void>
  readonly #link: ServerSocket
  readonly #socket: ServerWebSocket
  readonly #transport: WebSocketTransport
  readonly #batch: WriteBatch
  /** Counts the client's messages. Undefined if the client cannot resume. */
  readonly #received: (() => number) | undefined
  readonly #epoch: string
  #cursorId: number
  #stopHeartbeat = () => {}

  /** `position` is the client's cursor. */
  constructor(
    link: ServerSocket,
    position: { readonly epoch: string; readonly id: number },
    heartbeatMs: number,
    received?: () => number,
  ) {
    const socket = link.webSocket
    this.#link = link
    this.#socket = socket
    this.#transport = new WebSocketTransport(socket)
    this.#batch = new WriteBatch(socket)
    this.closed = this.#transport.closed.then(() => this.#stopHeartbeat())
    this.#epoch = position.epoch
    this.#cursorId = position.id
    this.#received = received
    this.#scheduleHeartbeat(heartbeatMs || Infinity)
  }

  get isClosed(): boolean {
    return this.#transport.isClosed
  }

  /** Sends a bus event with its ID, or a message without one. */
  send(message: unknown, id?: number): void | Promise<void> {
    if (message === REPLAY_COMPLETE) return undefined
    if (id === undefined) return this.#write(JSON.stringify(message))
    // An event is serialized when it is published.
    const json = payloadJson(message as BusEvent)
    this.#cursorId = id
    return this.#write(json)
  }

  /** The cursor travels with the next message or heartbeat. */
  cursor(id: number): void {
    this.#cursorId = id
  }

  close(reason?: string): void {
    if (this.isClosed) return
    if (reason !== undefined) this.#writeAndForget(JSON.stringify(streamError(reason)))
    const mayReconnect = reason === undefined && this.#received !== undefined
    this.#socket.close(mayReconnect ? CLOSE.interrupted : CLOSE.done)
    // The process may exit right after `bridge.close()`.
    this.#batch.flush()
  }

  #write(json: string): void | Promise<void> {
    const frame = this.#received ? this.#withPosition(json, this.#received()) : json
    if (this.#isFull) this.#batch.flush()
    if (this.#isFull) return this.#transport.sendText(frame)
    if (this.isClosed) throw transportClosedError()
    this.#batch.begin()
    this.#socket.send(frame)
  }

  /** The write fails if the socket closes first, which `closed` reports. */
  #writeAndForget(json: string): void {
    Promise.resolve(this.#write(json)).catch(() => {})
  }

  get #isFull(): boolean {
    return (this.#socket.bufferedAmount ?? 0) > MAX_UNSENT_BYTES
  }

  /** Appends `cursor` and `received`. They come last, so that they override fields of the same name. */
  #withPosition(json: string, received: number): string {
    const rest = json === '{}' ? '{' : `${json.slice(0, -1)},`
    return `${rest}"cursor":"${cursorText(this.#cursorId, this.#epoch)}","received":${received}}`
  }

  /** A socket with buffered data needs no heartbeat. Clients that cannot resume get only the ping. */
  #scheduleHeartbeat(ms: number): void {
    this.#stopHeartbeat = after(ms, () => {
      if (this.isClosed) return
      if (this.#received && !this.#socket.bufferedAmount) this.#writeAndForget(HEARTBEAT_FRAME)
      this.#link.ping()
      this.#scheduleHeartbeat(ms)
    })
  }
}
