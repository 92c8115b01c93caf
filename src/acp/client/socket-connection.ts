/*
 * A client's connection to a bridge over WebSocket. One socket after the other carries all sessions.
 *
 * States:
 *
 * - *Open*: a socket takes messages. When it is cut, the connection is *resuming*: another socket is opened, and both ends send what the
 *   other one does not have (socket-wire.ts). Messages of the user wait meanwhile. A server that cannot resume ends the connection
 *   with its socket.
 * - *Lost*: the bridge has forgotten the connection, or was closed. The client may open another one, and come back to its sessions.
 * - *Over*: the agent is gone, no socket can be opened any more, or the client has closed the connection.
 */

import {
  callSafely,
  type FailedAttempt,
  onBrowserWake,
  plainHeaders,
  RetryPolicy,
  throwIfAborted,
  type WakeReason,
} from '../../client/internal.ts'
import { createError } from '../../util/errors.ts'
import { termsIn, withTerms } from '../initialize-terms.ts'
import { type Message, sessionOf } from '../messages.ts'
import { type BridgeFrame, HEARTBEAT_METHOD, LAST_METHOD, RESUME_METHOD } from '../socket-wire.ts'
import { NOT_INITIALIZED } from '../wire.ts'
import type { BridgeConnection, Connected, ConnectionListener, Wire } from './connection.ts'
import { INITIALIZE_MS } from './http-connection.ts'
import type { ClientSettings } from './options.ts'
import { waitToRetry } from './posts.ts'
import { ClientSocket, type WebSocketConstructor } from './socket.ts'
import { UnconfirmedFrames } from './unconfirmed-frames.ts'

/** How long the end waits for the goodbye of the server. */
const CLOSE_MS = 1000

/** A socket whose first message was answered. */
interface OpenedSocket {
  readonly socket: ClientSocket
  readonly answer: BridgeFrame
}

export class SocketWire implements Wire {
  readonly settings: ClientSettings
  readonly #WebSocket: WebSocketConstructor
  readonly #retries: RetryPolicy

  constructor(settings: ClientSettings, WebSocket: WebSocketConstructor) {
    this.settings = settings
    this.#WebSocket = WebSocket
    this.#retries = new RetryPolicy(settings)
  }

  async connect(initialize: Message, signal: AbortSignal): Promise<Connected> {
    const outcome = await this.#attempt(offeringToResume(initialize), INITIALIZE_MS, signal)
    if ('error' in outcome) throw outcome.error
    return this.#connected(outcome, signal)
  }

  async reconnect(initialize: Message, signal: AbortSignal): Promise<Connected> {
    for (;;) {
      const opened = await this.open(offeringToResume(initialize), INITIALIZE_MS, signal)
      const { message } = (opened.answer.error ?? {}) as { message?: unknown }
      if (message !== NOT_INITIALIZED) return this.#connected(opened, signal)
      void opened.socket.close(CLOSE_MS)
      await this.#pauseAfter({ error: createError('not_initialized', NOT_INITIALIZED) }, signal)
    }
  }

  #connected(opened: OpenedSocket, signal: AbortSignal): Connected {
    const connection = new SocketBridgeConnection(this, opened, signal)
    if (connection.id === undefined) return { connection, answer: opened.answer }
    const { cursor: _, received: __, ...answer } = opened.answer
    return { connection, answer }
  }

  /**
   * Opens a socket with this message as the first one on it, however many attempts that takes. `lost` is the socket that it replaces.
   * Resolves with the answer, which may have to come within `limitMs`.
   */
  async open(
    first: Message,
    limitMs: number,
    signal: AbortSignal,
    lost?: ClientSocket,
  ): Promise<OpenedSocket> {
    if (lost) {
      const { error } = await lost.ended
      this.#retries.schedule.isPathInDoubt = lost.wentSilent
      await this.#pauseAfter({ error, hasWorked: true }, signal)
    }
    for (;;) {
      const outcome = await this.#attempt(first, limitMs, signal)
      if (!('error' in outcome)) return outcome
      await this.#pauseAfter(outcome, signal)
    }
  }

  async #attempt(
    first: Message,
    limitMs: number,
    signal: AbortSignal,
  ): Promise<OpenedSocket | FailedAttempt> {
    const { url, headersWith, keepCookies, connectTimeoutMs, onError } = this.settings
    let socket: ClientSocket | undefined
    try {
      const headers = plainHeaders(await headersWith({}))
      throwIfAborted(signal)
      socket = new ClientSocket({
        WebSocket: this.#WebSocket,
        url,
        headers,
        onCookies: (cookies) => keepCookies({ url: '', headers: cookies }),
        onUnreadable: (error) => callSafely(() => onError?.(error)),
      })
      await socket.untilSettled(socket.opened, connectTimeoutMs, signal)
      this.#retries.onConnected()
      return { socket, answer: await socket.untilSettled(socket.ask(first), limitMs, signal) }
    } catch (error) {
      return { error, retryAfterMs: socket?.retryAfterMs ?? 0 }
    }
  }

  #pauseAfter(failure: FailedAttempt, signal: AbortSignal): Promise<void> {
    return waitToRetry(this.#retries, failure, this.settings.url, signal)
  }
}

function offeringToResume(initialize: Message): Message {
  const { params } = initialize
  return { ...initialize, params: withTerms(params, { ...termsIn(params), resume: 1 }) }
}

class SocketBridgeConnection implements BridgeConnection {
  readonly id: string | undefined
  readonly #wire: SocketWire
  readonly #heartbeatMs: number
  /** Aborts when the client ends. */
  readonly #signal: AbortSignal
  readonly #unconfirmed = new UnconfirmedFrames()
  #listener!: ConnectionListener
  /** The socket that was opened last. */
  #socket: ClientSocket
  /** The last one that the bridge sent. */
  #cursor: unknown
  #state: 'open' | 'lost' | 'over' = 'open'
  /** Settles when there is a socket again, or never will be. Never rejects. */
  #resumption: Promise<void> | undefined
  #forgetBrowser = () => {}
  /** Sockets in a row that fell silent before they had brought a message. */
  #silentSockets = 0

  constructor(wire: SocketWire, { socket, answer }: OpenedSocket, signal: AbortSignal) {
    const { resume, heartbeatMs } = termsIn(answer.result) ?? {}
    this.id = typeof resume === 'string' ? resume : undefined
    this.#heartbeatMs = Number(heartbeatMs) || Infinity
    this.#wire = wire
    this.#socket = socket
    this.#cursor = answer.cursor
    this.#signal = signal
  }

  get isLost(): boolean {
    return this.#state === 'lost'
  }

  listen(listener: ConnectionListener): void {
    this.#listener = listener
    if (this.id !== undefined) this.#forgetBrowser = onBrowserWake((reason) => this.#onBrowserWake(reason))
    this.#use(this.#socket)
  }

  canCarry(): boolean {
    return true
  }

  /** Resolves when a socket has taken the message. The connection sends it again until the bridge has it. */
  async post(message: Message): Promise<void> {
    await this.#resumption
    if (this.#state !== 'open') throw createError('connection_lost', 'the connection was lost')
    const frame = JSON.stringify(message)
    if (this.id !== undefined) this.#unconfirmed.add({ message, frame })
    this.#socket.send(frame)
  }

  /** One socket carries all sessions. */
  async openSession(): Promise<void> {}

  closeSession(): void {}

  async close(): Promise<void> {
    this.#leave('over')
    await this.#socket.close(CLOSE_MS)
  }

  #leave(state: 'lost' | 'over'): void {
    this.#state = state
    this.#forgetBrowser()
  }

  #lose(cause?: unknown): void {
    this.#leave('lost')
    void this.#socket.close(CLOSE_MS)
    const unconfirmed = this.#unconfirmed.all().map(({ message }) => message)
    this.#listener.onLost(cause, unconfirmed)
  }

  #end(error?: unknown): void {
    this.#leave('over')
    this.#listener.onEnd(error)
  }

  // From one socket to the next

  /** The socket takes messages from now on, and first of all those that the bridge does not have. */
  #use(socket: ClientSocket): void {
    this.#socket = socket
    for (const { frame } of this.#unconfirmed.all()) socket.send(frame)
    if (this.id !== undefined) {
      // It may be one large message that takes so long. No heartbeat passes it, so each try has twice the time.
      const patience = 2 ** this.#silentSockets
      socket.expectHeartbeats(this.#heartbeatMs, this.#wire.settings.idleTimeoutMs, patience)
    }
    socket.listen((frame) => this.#receive(frame))
    void socket.ended.then(({ isClean, error }) => {
      if (this.#state !== 'open') return
      if (socket.wentSilent) this.#silentSockets++
      if (this.id === undefined) this.#end(isClean ? undefined : error)
      else this.#resumption = this.#resume(socket)
    })
  }

  async #resume(lost: ClientSocket): Promise<void> {
    const params = { resume: this.id, cursor: this.#cursor }
    const request = { jsonrpc: '2.0', id: RESUME_METHOD, method: RESUME_METHOD, params }
    const { connectTimeoutMs } = this.#wire.settings
    try {
      const { socket, answer } = await this.#wire.open(request, connectTimeoutMs, this.#signal, lost)
      const { received } = (answer.result ?? {}) as { received?: unknown }
      const isKnown = this.#unconfirmed.confirm(received)
      if (isKnown && this.#state === 'open') {
        this.#use(socket)
        return
      }
      void socket.close(CLOSE_MS)
      if (this.#state === 'open')
        this.#lose(createError('connection_lost', 'the server no longer recognizes this connection'))
    } catch (error) {
      if (this.#state === 'open') this.#end(error)
    }
  }

  /** A socket may have died while the browser slept or had no network. The wait for the next one ends by itself. */
  #onBrowserWake(reason: WakeReason): void {
    if (reason === 'online' || this.#socket.isOverdue) this.#socket.cut('the browser was asleep or offline')
  }

  #receive(frame: BridgeFrame): void {
    if (this.#state !== 'open') return
    if (this.id === undefined) {
      this.#listener.onMessage(frame, sessionOf(frame))
      return
    }
    this.#silentSockets = 0
    const { cursor, received, ...message } = frame
    this.#cursor = cursor
    this.#unconfirmed.confirm(received)
    if (message.method === HEARTBEAT_METHOD) return
    const isLast = message.method === LAST_METHOD
    // With any other code, the agent may still be there.
    if (isLast && (message.params as { code?: unknown } | null)?.code !== 'gone') {
      this.#lose()
      return
    }
    this.#listener.onMessage(message, sessionOf(message))
    if (isLast) this.#end()
  }
}
