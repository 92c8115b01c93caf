/* A WebSocket that a client has opened, as the bridge reads it: its text frames as messages, which wait until they are taken. */

import type { WebSocketLike } from '../../session/index.ts'
import { batchError, errorResponse, isMessage, type Message, RPC_INVALID_REQUEST } from '../messages.ts'
import type { BridgeSettings } from './options.ts'

/** A server-side WebSocket, native or from the `ws` package. */
export interface ServerWebSocket extends Omit<WebSocketLike, 'addEventListener'> {
  /** Registers a listener. The bridge reads `data` of a `message` event and `code` of a `close` event. */
  // biome-ignore lint/suspicious/noExplicitAny: the events of the platforms and of `ws` share no type.
  addEventListener(type: 'open' | 'message' | 'close' | 'error', listener: (event?: any) => void): void
}

/** Why a bridge closes a WebSocket: the codes of RFC 6455, § 7.4.1, and of its registry. */
export const CLOSE = {
  done: 1000,
  protocolError: 1002,
  /** There was no close frame. */
  broken: 1006,
  tooLarge: 1009,
  failed: 1011,
  /** The client is to come back on another socket. */
  interrupted: 1012,
  tryLater: 1013,
}

/** `readyState` of an open socket. Higher: it is closing or closed. */
const OPEN = 1

const RPC_PARSE_ERROR = -32_700

export class ServerSocket {
  readonly webSocket: ServerWebSocket
  /** Resolves with the code of the close frame. */
  readonly closed: Promise<number>
  readonly #limits: BridgeSettings['limits']
  readonly #waiting: Message[] = []
  /** Errors that were sent since the send buffer was last empty. */
  #unreadRefusals = 0
  #listener: ((message: Message) => void) | undefined

  constructor(webSocket: ServerWebSocket, limits: BridgeSettings['limits']) {
    this.webSocket = webSocket
    this.#limits = limits
    this.closed = new Promise((resolve) => {
      webSocket.addEventListener('close', (event) => resolve(event?.code))
    })
    // `close` follows. Without a listener for errors, `ws` would throw.
    webSocket.addEventListener('error', () => {})
    webSocket.addEventListener('message', ({ data }) => this.#receive(data))
  }

  /** Calls back with each message, from the first that nobody has taken. Undefined: the messages wait. */
  listen(listener: ((message: Message) => void) | undefined): void {
    this.#listener = listener
    while (this.#listener && this.#waiting.length > 0) this.#listener(this.#waiting.shift() as Message)
  }

  /** The next message. Undefined if the socket ends before. */
  next(): Promise<Message | undefined> {
    return new Promise((resolve) => {
      void this.closed.then(() => resolve(undefined))
      this.listen((message) => {
        this.listen(undefined)
        resolve(message)
      })
    })
  }

  send(message: Message): void {
    if (this.webSocket.readyState === OPEN) this.webSocket.send(JSON.stringify(message))
  }

  close(code: number, reason?: string): void {
    this.webSocket.close(code, reason)
  }

  /** Answers the first message with an error, and closes the socket. */
  fail(id: unknown, reason: string): void {
    this.send(errorResponse(id, reason))
    this.close(CLOSE.failed, reason)
  }

  /** These errors bypass the stream and its limits, so they would pile up for a client that never reads. */
  #refuse(error: Message): void {
    if (!this.webSocket.bufferedAmount) this.#unreadRefusals = 0
    if (++this.#unreadRefusals > this.#limits.maxPendingRequests)
      this.close(CLOSE.tryLater, 'maxPendingRequests')
    else this.send(error)
  }

  #receive(data: unknown): void {
    // Messages that still come on a socket after the bridge has closed it were not received.
    if (this.webSocket.readyState > OPEN) return
    const { maxBodyBytes, maxPendingRequests } = this.#limits
    // A text has no more characters than bytes. Binary frames of `ws` are buffers, which have a length, too.
    if ((data as string).length > maxBodyBytes) {
      this.close(CLOSE.tooLarge, 'maxBodyBytes')
      return
    }
    const message = parseClientFrame(data)
    if ('refusal' in message) this.#refuse(message.refusal)
    else if (this.#listener) this.#listener(message.value)
    else if (this.#waiting.push(message.value) > maxPendingRequests) {
      this.close(CLOSE.tryLater, 'maxPendingRequests')
    }
  }
}

/** The message in a frame, or the error that answers the frame. */
function parseClientFrame(data: unknown): { value: Message } | { refusal: Message } {
  let value: unknown
  try {
    value = JSON.parse(data as string)
  } catch {
    return { refusal: errorResponse(null, 'Parse error', undefined, RPC_PARSE_ERROR) }
  }
  if (Array.isArray(value)) return { refusal: batchError() }
  if (isMessage(value)) return { value }
  return { refusal: errorResponse(null, 'Invalid request', undefined, RPC_INVALID_REQUEST) }
}
