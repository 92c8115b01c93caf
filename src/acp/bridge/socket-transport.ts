/*
 * A WebSocket as the transport of a connection's stream (stream.ts): one message in each text frame.
 *
 * For a client that can resume, each message has the cursor after it. An answer has the one before it, so it may come again
 * after a cut. The client drops an answer that it has.
 */

import { payloadJson } from '../../core/encoding-cache.ts'
import type { BusEvent } from '../../index.ts'
import { cursorText } from '../../protocol/cursor.ts'
import { WebSocketTransport } from '../../session/ws-transport.ts'
import { type TransportStream, transportClosedError } from '../../stream/transport.ts'
import { after } from '../../util/timer.ts'
import { notification } from '../messages.ts'
import { HEARTBEAT_METHOD } from '../socket-wire.ts'
import { CLOSE, type ServerWebSocket } from './socket.ts'
import { REPLAY_COMPLETE, streamError } from './sse-transport.ts'

/**
 * Messages are given to the socket without waiting, up to so many bytes that it has not sent. To wait for each one would take
 * longer than to send it.
 */
const MAX_UNSENT_BYTES = 16_384

const HEARTBEAT_FRAME = JSON.stringify(notification(HEARTBEAT_METHOD, {}))

export class SocketTransport implements TransportStream {
  readonly closed: Promise<void>
  readonly #socket: ServerWebSocket
  readonly #transport: WebSocketTransport
  /** Counts the client's messages. Undefined if the client cannot resume. */
  readonly #received: (() => number) | undefined
  readonly #epoch: string
  #cursorId: number
  #stopHeartbeat = () => {}

  /** `position` is where the client is. */
  constructor(
    socket: ServerWebSocket,
    position: { readonly epoch: string; readonly id: number },
    heartbeatMs: number,
    received?: () => number,
  ) {
    this.#socket = socket
    this.#transport = new WebSocketTransport(socket)
    this.closed = this.#transport.closed.then(() => this.#stopHeartbeat())
    this.#epoch = position.epoch
    this.#cursorId = position.id
    this.#received = received
    this.#beatEvery(heartbeatMs || Infinity)
  }

  get isClosed(): boolean {
    return this.#transport.isClosed
  }

  /** Takes an event of the bus with its id, or a message without one. */
  send(message: unknown, id?: number): void | Promise<void> {
    if (message === REPLAY_COMPLETE) return undefined
    if (id === undefined) return this.#write(JSON.stringify(message))
    // The JSON of an event was made when it was published.
    const json = payloadJson(message as BusEvent)
    this.#cursorId = id
    return this.#write(json)
  }

  /** The client learns it with the next message, a heartbeat at the latest. */
  cursor(id: number): void {
    this.#cursorId = id
  }

  close(reason?: string): void {
    if (this.isClosed) return
    if (reason !== undefined) void this.#write(JSON.stringify(streamError(reason)))
    const mayComeBack = reason === undefined && this.#received !== undefined
    this.#socket.close(mayComeBack ? CLOSE.interrupted : CLOSE.done)
  }

  #write(json: string): void | Promise<void> {
    const frame = this.#received ? this.#withPosition(json, this.#received()) : json
    if ((this.#socket.bufferedAmount ?? 0) > MAX_UNSENT_BYTES) return this.#transport.sendText(frame)
    if (this.isClosed) throw transportClosedError()
    this.#socket.send(frame)
  }

  /** Adds the positions of both ends to the JSON of a message, after everything that the message itself has. */
  #withPosition(json: string, received: number): string {
    const rest = json === '{}' ? '{' : `${json.slice(0, -1)},`
    return `${rest}"cursor":"${cursorText(this.#cursorId, this.#epoch)}","received":${received}}`
  }

  /** A socket that has not sent everything needs no heartbeat. Clients that cannot resume get a ping, where the socket has one. */
  #beatEvery(ms: number): void {
    this.#stopHeartbeat = after(ms, () => {
      if (this.isClosed) return
      if (!this.#socket.bufferedAmount) {
        if (this.#received) void this.#write(HEARTBEAT_FRAME)
        else (this.#socket as { ping?: () => void }).ping?.()
      }
      this.#beatEvery(ms)
    })
  }
}
