/*
 * A connection over WebSocket. Its own stream carries all sessions.
 *
 * A client that can resume (socket-wire.ts) has `sessionGraceMs` to reconnect. For any other, the connection ends with its socket.
 */

import { cursorText } from '../../../protocol/cursor.ts'
import type { ErrorCode } from '../../../util/error-code.ts'
import { type Cursor, parseCursor } from '../../../wire/last-event-id/index.ts'
import { pendingLimitText } from '../agent/pending-messages.ts'
import { AGENT_GONE } from '../agent/requests/client-request.ts'
import { limitDepth } from '../depth-limit.ts'
import { isRequest, type Message, sessionOf } from '../messages.ts'
import { termsIn, withTerms } from '../terms.ts'
import { Connection, type ConnectionOptions, type Rejection } from './connection.ts'
import { bridgeError } from './errors.ts'
import { SessionSlots } from './session-slots.ts'
import { CLOSE, type ServerSocket } from './socket.ts'
import { SocketTransport } from './socket-transport.ts'
import type { AcpStream } from './stream.ts'

/** How long sending one message may take. It may be large, and a socket reports no progress within it. */
const STALL_TIMEOUT_MS = 300_000

/** The others have no error response, because they apply to notifications and responses. */
type RequestRejection = Exclude<Rejection, 'backlog_full' | 'memory_full'>

const ERRORS: Readonly<Record<RequestRejection, readonly [code: ErrorCode, message: string]>> = {
  agent_gone: ['agent_gone', AGENT_GONE],
  id_too_long: ['invalid_request', 'the id is too long'],
  already_initialized: ['invalid_request', 'already initialized'],
  duplicate_id: ['invalid_request', 'a request with this id is pending'],
  too_many_requests: ['too_many_requests', 'too many requests'],
  too_many_sessions: ['session_limit_exceeded', 'too many sessions'],
}

export class SocketConnection extends Connection {
  protected readonly sessions: SessionSlots
  #canResume = false
  /** The client's current socket, or its last one. */
  #socket: ServerSocket | undefined
  /** The number of client messages after `initialize`. */
  #receivedCount = 0

  constructor(options: ConnectionOptions) {
    super(options, STALL_TIMEOUT_MS)
    this.sessions = new SessionSlots(this.context.settings.limits)
  }

  get canResume(): boolean {
    return this.#canResume
  }

  /** Responds to the first message, and then reads the socket. Rejects if the agent does not respond. */
  async initialize(message: Message, socket: ServerSocket): Promise<void> {
    this.#watch(socket)
    await this.open(message, (response) => {
      // An error response has no `_meta` for the terms.
      this.#canResume = termsIn(message.params)?.resume === 1 && 'result' in response
      socket.send(this.#canResume ? this.#withTerms(response) : response)
      this.#attach(socket, undefined)
    })
  }

  /** Continues on a new socket. Returns false if that is not possible. */
  resume(request: Message, socket: ServerSocket): boolean {
    if (!this.#canResume || this.state === 'closed') return false
    const { cursor: text } = request.params as { cursor?: unknown }
    const cursor = parseCursor(`${text}`)
    if (!cursor) return false
    // Messages that still arrive on the old socket count as lost, so the client resends them.
    this.#socket?.close(CLOSE.interrupted)
    this.stopGrace()
    this.#watch(socket)
    const received = this.#receivedCount
    socket.send({ jsonrpc: '2.0', id: request.id, result: { received }, cursor: text, received } as Message)
    this.#attach(socket, cursor)
    return true
  }

  override get isAttached(): boolean {
    return super.isAttached && !this.#socket?.isSilent
  }

  override expire(): void {
    // A client that is still there must reconnect, and not take the connection's end for its agent's.
    if (this.#socket?.isSilent || (this.isAttached && this.state === 'open'))
      this.#socket?.close(CLOSE.interrupted)
    super.expire()
  }

  // The socket

  #watch(socket: ServerSocket): void {
    this.#socket = socket
    socket.onSilenceChange = () => this.#onSilenceChange(socket)
    void socket.closed.then((code) => {
      if (this.#socket === socket) this.#onSocketClosed(code)
    })
  }

  #withTerms(response: Message): Message {
    const { heartbeatMs, limits } = this.context.settings
    const terms = { resume: this.id, heartbeatMs, maxBodyBytes: limits.maxBodyBytes }
    const result = withTerms(response.result, { ...termsIn(response.result), ...terms })
    return { ...response, result, cursor: cursorText(0, this.ownStream.epoch), received: 0 } as Message
  }

  #attach(socket: ServerSocket, cursor: Cursor | undefined): void {
    const { heartbeatMs } = this.context.settings
    const received = this.#canResume ? () => this.#receivedCount : undefined
    const position = { epoch: this.ownStream.epoch, id: cursor?.id ?? 0 }
    this.ownStream.attach(new SocketTransport(socket, position, heartbeatMs, received), cursor)
    this.agent.presenceChanged()
    socket.listen((message) => this.#receive(message))
  }

  #onSilenceChange({ isSilent }: ServerSocket): void {
    if (isSilent) this.startGrace(Math.max(this.context.settings.sessionGraceMs, STALL_TIMEOUT_MS))
    else this.stopGrace()
    this.context.report({ type: isSilent ? 'stream_detached' : 'stream_reclaimed', connectionId: this.id })
    this.agent.presenceChanged()
  }

  #onSocketClosed(code: number): void {
    if (this.state === 'starting') this.close('not_initialized')
    else if (this.state === 'draining' && code !== CLOSE.broken) this.close('agent_gone')
    else if (code === CLOSE.done || !this.#canResume) this.close('deleted')
    else this.startGrace(this.context.settings.sessionGraceMs)
  }

  // From the client to the agent

  #receive(received: Message): void {
    const message = limitDepth(received, (error) => this.ownStream.reply(error))
    if (!message) {
      this.#receivedCount++
      this.context.report({ type: 'message_dropped', connectionId: this.id })
      return
    }
    const rejection = this.admit(message, sessionOf(message))
    if (rejection === 'backlog_full' || rejection === 'memory_full') {
      // The message is not counted, so a client that resumes sends it again.
      this.#socket?.close(
        CLOSE.tryLater,
        rejection === 'memory_full' ? pendingLimitText() : 'maxPendingRequests',
      )
      return
    }
    this.#receivedCount++
    if (rejection) this.#reject(message, rejection)
    else void this.#forward(message)
  }

  async #forward(message: Message): Promise<void> {
    const read = this.agent.receive(this, message)
    if (this.agent.pending.isCrowding(message)) this.#socket?.holdBackUntil(read)
    const wasRead = await read
    if (!wasRead && this.dropRequest(message)) this.#reject(message, 'agent_gone')
  }

  #reject(message: Message, rejection: RequestRejection): void {
    if (isRequest(message)) this.ownStream.reply(bridgeError(message.id, ...ERRORS[rejection]))
  }

  // Streams

  hasOpened(): boolean {
    return true
  }

  protected sessionStreams(): AcpStream[] {
    return []
  }

  protected streamOf(): AcpStream {
    return this.ownStream
  }

  protected streamForAgent(): AcpStream {
    return this.ownStream
  }
}
