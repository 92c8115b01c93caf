/*
 * One WebSocket of a client.
 *
 * - *Opening*, until `opened` resolves.
 * - *Open*: messages pass both ways, one in each text frame.
 * - *Over*: `ended` has resolved. Messages that still come are dropped.
 */

import { HeartbeatMonitor, OVERDUE_INTERVALS, retryAfterMsOf, SseHttpError } from '../../client/internal.ts'
import { createError, invalidArgument } from '../../util/errors.ts'
import { onAbort } from '../../util/on-abort.ts'
import { after } from '../../util/timer.ts'
import { isMessage, isResponse, keyOf, type Message } from '../messages.ts'
import type { BridgeFrame } from '../socket-wire.ts'

/** The platform's `WebSocket`, or the one of the `ws` package. */
export interface ClientWebSocket {
  /** Sends one JSON-RPC message as a text frame. */
  send(data: string): void
  /** Starts the closing handshake. The client ends its connection with code 1000. */
  close(code?: number, reason?: string): void
  /** Registers a listener. The client reads `data` of a `message` event, and `code` and `reason` of a `close` event. */
  // biome-ignore lint/suspicious/noExplicitAny: the events of the platforms and of `ws` share no type.
  addEventListener(type: 'open' | 'message' | 'close' | 'error', listener: (event: any) => void): void
}

/** A WebSocket class, such as the global one or that of the `ws` package. */
export interface WebSocketConstructor {
  /** Opens a socket. `options` is `{ headers }`, and is passed only if there are headers to send. */
  // biome-ignore lint/suspicious/noExplicitAny: the platforms and `ws` take different options.
  new (url: string, options?: any): ClientWebSocket
}

export interface SocketOptions {
  readonly WebSocket: WebSocketConstructor
  readonly url: string
  readonly headers: Record<string, string>
  /** Called with the cookies that the server sets with a new socket, as headers. Only `ws` shows them. */
  readonly onCookies: (headers: Headers) => void
  /** Called for a frame that is no message. */
  readonly onUnreadable: (error: Error) => void
}

export interface SocketEnd {
  /** The other end has closed the socket in order. */
  readonly isClean: boolean
  readonly error: Error
}

/** The codes of an orderly end (RFC 6455, § 7.4.1): 1005 where the close frame had none. */
const CLEAN_CODES = [1000, 1005]

const NORMAL_CLOSURE = 1000

/** The status of a refused handshake matters more than a body that is slow or endless. */
const REFUSAL_BODY_MS = 1000
const MAX_REFUSAL_LENGTH = 65_536

/** Browsers keep the reason to themselves. */
const REFUSED = 'the WebSocket failed to open: the server is unreachable or rejected the connection'

export class ClientSocket {
  readonly opened: Promise<void>
  /** Never rejects. The error is an `SseHttpError` where the status of a refusal is known, as with `ws`. */
  readonly ended: Promise<SocketEnd>
  /** It was given up because the heartbeats had stopped. */
  wentSilent = false
  /** The `Retry-After` of a refused handshake. */
  retryAfterMs = 0
  readonly #socket: ClientWebSocket
  #isOver = false
  #finish!: (end: SocketEnd) => void
  readonly #heartbeat = new HeartbeatMonitor(true)
  /** By the wall clock, since timers and other clocks may stand still while a machine sleeps. */
  #lastFrameAt = Date.now()
  #stopTimer = () => {}
  /** Messages for which nobody listens yet. */
  readonly #waiting: BridgeFrame[] = []
  #listener = (message: BridgeFrame): unknown => this.#waiting.push(message)

  constructor({ WebSocket, url, headers, onCookies, onUnreadable }: SocketOptions) {
    const socket = construct(WebSocket, url, headers)
    this.#socket = socket
    this.ended = new Promise((resolve) => {
      this.#finish = resolve
    })
    let wasOpen = false
    this.opened = new Promise((resolve) => {
      socket.addEventListener('open', () => {
        wasOpen = true
        resolve()
      })
    })
    socket.addEventListener('message', ({ data }) => {
      this.#lastFrameAt = Date.now()
      if (this.#isOver) return
      const message = parseBridgeFrame(data)
      if (message instanceof Error) onUnreadable(message)
      else this.#listener(message)
    })
    let cause: unknown
    socket.addEventListener('error', ({ error, message }) => {
      cause = error ?? message
    })
    socket.addEventListener('close', ({ code, reason }) => {
      const message = wasOpen ? `the WebSocket was closed: ${code} ${reason}` : REFUSED
      const error = createError('connection_lost', message.trim(), { cause })
      this.#end({ isClean: CLEAN_CODES.includes(code), error })
    })
    onCookiesOf(socket, onCookies)
    onRefusal(socket, ({ statusCode: status, headers }, body) => {
      this.retryAfterMs = retryAfterMsOf(new Headers({ 'retry-after': headers['retry-after'] ?? '' }))
      const error = new SseHttpError(`the server responded with ${status}`, status, url, body)
      this.#end({ isClean: false, error })
    })
  }

  /** The next heartbeat should have come. */
  get isOverdue(): boolean {
    return Date.now() - this.#lastFrameAt >= this.#heartbeat.intervalMs * OVERDUE_INTERVALS
  }

  /**
   * Resolves as `promise` does, unless the socket ends first. It is cut after `limitMs`, and when the signal aborts. Rejects with
   * the reason of the end.
   */
  async untilSettled<T>(promise: Promise<T>, limitMs: number, signal: AbortSignal): Promise<T> {
    const stopTimer = after(
      limitMs,
      () => this.cut('the server did not respond in time', 'connection_timeout'),
      'awaited',
    )
    const forgetSignal = onAbort(signal, () => this.cut('the stream is closed'))
    const failed = this.ended.then(({ error }) => {
      throw error
    })
    return Promise.race([promise, failed]).finally(() => {
      stopTimer()
      forgetSignal()
    })
  }

  /** Resolves with the answer to the first message. What else comes waits for `listen`. */
  ask(request: Message): Promise<BridgeFrame> {
    return new Promise((resolve) => {
      this.#listener = (message) => {
        const isAnswer = isResponse(message) && keyOf(message.id) === keyOf(request.id)
        return isAnswer ? resolve(message) : this.#waiting.push(message)
      }
      this.send(JSON.stringify(request))
    })
  }

  listen(listener: (message: BridgeFrame) => void): void {
    this.#listener = listener
    for (const message of this.#waiting.splice(0)) listener(message)
  }

  send(text: string): void {
    if (!this.#isOver) this.#socket.send(text)
  }

  /**
   * The other end says something every `intervalMs` at least. After `limitMs` without anything, the socket is cut, or after `patience`
   * times as long.
   */
  expectHeartbeats(intervalMs: number, limitMs: number | undefined, patience: number): void {
    this.#heartbeat.intervalMs = intervalMs
    this.#cutAfterSilenceOf(patience * (limitMs ?? this.#heartbeat.limitMs))
  }

  /** Says goodbye after what was sent. Resolves when the other end has answered, or after `limitMs`. */
  async close(limitMs: number): Promise<void> {
    this.#socket.close(NORMAL_CLOSURE)
    const stopTimer = after(
      limitMs,
      () => this.cut('the server did not respond in time', 'connection_timeout'),
      'awaited',
    )
    await this.ended
    stopTimer()
  }

  /** Ends the socket at once, without an answer of the other end. */
  cut(reason: string, code: 'connection_lost' | 'connection_timeout' = 'connection_lost'): void {
    this.#end({ isClean: false, error: createError(code, reason) })
    const { terminate } = this.#socket as { terminate?: () => void }
    // `close` of `ws` would wait half a minute for a server that is gone.
    if (terminate) terminate.call(this.#socket)
    else this.#socket.close()
  }

  #end(end: SocketEnd): void {
    this.#isOver = true
    this.#stopTimer()
    this.#finish(end)
  }

  #cutAfterSilenceOf(limitMs: number): void {
    if (this.#isOver) return
    this.#stopTimer = after(limitMs - (Date.now() - this.#lastFrameAt), () => {
      this.wentSilent = Date.now() - this.#lastFrameAt >= limitMs
      if (this.wentSilent) this.cut('the server stopped sending heartbeats', 'connection_timeout')
      else this.#cutAfterSilenceOf(limitMs)
    })
  }
}

/** A browser takes headers for the names of subprotocols, and refuses them. */
function construct(WebSocket: WebSocketConstructor, url: string, headers: Record<string, string>) {
  if (Object.keys(headers).length === 0) return new WebSocket(url)
  // React Native silently ignores options in the second argument.
  if (globalThis.navigator?.product === 'ReactNative') {
    return Reflect.construct(WebSocket, [url, undefined, { headers }]) as ClientWebSocket
  }
  try {
    return new WebSocket(url, { headers })
  } catch (cause) {
    throw invalidArgument(
      'headers: browsers cannot set WebSocket headers. Use a cookie or a query parameter',
      cause,
    )
  }
}

/** The message in a frame, or why there is none. */
function parseBridgeFrame(data: unknown): BridgeFrame | Error {
  try {
    const message: unknown = JSON.parse(`${data}`)
    return isMessage(message)
      ? message
      : createError('invalid_message', 'invalid JSON-RPC message', { type: TypeError })
  } catch (error) {
    return error as Error
  }
}

/** The platforms keep to themselves what a server answers to the handshake. `ws` tells who asks. */
interface TalkativeSocket {
  on?(event: 'upgrade', listener: (response: HandshakeResponse) => void): void
  on?(event: 'unexpected-response', listener: (request: unknown, response: HandshakeResponse) => void): void
}

function onCookiesOf(socket: ClientWebSocket, callback: (headers: Headers) => void): void {
  ;(socket as TalkativeSocket).on?.('upgrade', ({ headers }) => {
    const cookies = new Headers()
    for (const cookie of headers['set-cookie'] ?? []) cookies.append('set-cookie', cookie)
    callback(cookies)
  })
}

function onRefusal(
  socket: ClientWebSocket,
  callback: (response: HandshakeResponse, body: string) => void,
): void {
  ;(socket as TalkativeSocket).on?.('unexpected-response', (_, response) => {
    let body = ''
    const stopTimer = after(REFUSAL_BODY_MS, () => response.destroy())
    response.setEncoding('utf8')
    response.on('data', (text) => {
      body += text
      if (body.length >= MAX_REFUSAL_LENGTH) response.destroy()
    })
    response.on('close', () => {
      stopTimer()
      callback(response, body.slice(0, MAX_REFUSAL_LENGTH))
    })
  })
}

/** The `IncomingMessage` of Node. */
interface HandshakeResponse {
  readonly statusCode: number
  readonly headers: { readonly 'set-cookie'?: string[]; readonly 'retry-after'?: string }
  destroy(): void
  setEncoding(encoding: string): void
  on(event: 'data' | 'close', listener: (text: string) => void): void
}
