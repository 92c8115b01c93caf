/*
 * One client's connection over WebSocket. One stream (stream.ts) carries everything, whatever session it is about.
 *
 * States:
 *
 * - *Starting*: the client waits for the answer to `initialize`.
 * - *Open*: messages pass both ways. A client that can resume (socket-wire.ts) may be away for `sessionGraceMs`. For any other,
 *   the connection ends with its socket.
 * - *Draining*: the agent is gone. The stream ends after what it said last.
 * - *Closed*: `close` is the only way there, from any state.
 */

import { type Cursor, parseCursor } from '../../last-event-id/index.ts'
import { cursorText } from '../../protocol/cursor.ts'
import { createError } from '../../util/errors.ts'
import { after } from '../../util/timer.ts'
import type { Agent } from '../agent/agent.ts'
import type { ClientConnection } from '../agent/client-connection.ts'
import { AGENT_GONE } from '../agent/client-request.ts'
import { limitDepth } from '../depth-limit.ts'
import type { ConnectionEnd } from '../diagnostics.ts'
import { termsIn, withTerms } from '../initialize-terms.ts'
import {
  errorResponse,
  isRequest,
  isResponse,
  keyOf,
  type Message,
  sessionInResult,
  sessionOf,
  undeliverable,
} from '../messages.ts'
import { ruleOf } from '../protocol.ts'
import type { ConnectionHost } from './http-connection.ts'
import { CLOSE, type ServerSocket } from './socket.ts'
import { SocketTransport } from './socket-transport.ts'
import { streamError } from './sse-transport.ts'
import { AcpStream } from './stream.ts'

/** How long a message may take until it has left. A socket does not tell how much of it has, and it may be large. */
const STALL_TIMEOUT_MS = 300_000

export interface SocketConnectionOptions {
  readonly id: string
  readonly owner: string | undefined
  readonly agent: Agent
  readonly host: ConnectionHost
  /** Its client knows how to come back. */
  readonly canResume: boolean
}

export class SocketConnection implements ClientConnection {
  /** Who opened the connection, if `authorize` says so. Nobody else may resume it. */
  readonly owner: string | undefined
  clientName: unknown
  #canResume: boolean
  readonly #id: string
  #agent: Agent
  readonly #host: ConnectionHost
  readonly #stream: AcpStream
  /** The client's socket, or the one that was lost last. */
  #socket: ServerSocket | undefined
  /** How many messages of the client have come after `initialize`. */
  #receivedCount = 0
  /** Requests of the client that have no answer yet, by the key of their id. */
  readonly #requests = new Map<string, Message>()
  readonly #sessions = new Set<string>()
  #state: 'starting' | 'open' | 'draining' | 'closed' = 'starting'
  #stopGrace = () => {}

  constructor({ id, owner, agent, host, canResume }: SocketConnectionOptions) {
    this.owner = owner
    this.#id = id
    this.#canResume = canResume
    this.#agent = agent
    this.#host = host
    this.#stream = new AcpStream({
      registry: host.registry,
      id,
      sessionId: undefined,
      // The connection itself watches over it.
      graceMs: Infinity,
      stallTimeoutMs: STALL_TIMEOUT_MS,
      settings: host.settings,
      listener: {
        onChange: (type) => host.report({ type, connectionId: id }),
        onClose: () => this.close('overflow'),
        isOpen: (question) => this.#agent.requests.isPending(question),
      },
    })
    host.report({ type: 'connection_opened', connectionId: id })
  }

  get canResume(): boolean {
    return this.#canResume
  }

  get stats(): { readonly sessions: number; readonly streams: number; readonly pending: number } {
    return {
      sessions: this.#sessions.size,
      streams: this.isAttached ? 1 : 0,
      pending: this.#requests.size,
    }
  }

  /** Answers the first message of the client, and takes all others. Rejects if there is no answer. */
  async initialize(message: Message, socket: ServerSocket): Promise<void> {
    this.#watch(socket)
    const { agent, response: answer } = await this.#agent.initialize(this, message)
    this.#agent = agent
    if (this.#state === 'closed') agent.leave(this)
    if (this.#state === 'closed') throw createError('closed', 'the connection is closed')
    this.#state = 'open'
    // An error has no place for the terms.
    this.#canResume &&= 'result' in answer
    socket.send(this.canResume ? this.#withTerms(answer) : answer)
    this.#attach(socket, undefined)
    if (this.#agent.isGone) this.agentGone()
  }

  /** The client comes back on another socket. Returns false if it cannot. */
  resume(request: Message, socket: ServerSocket): boolean {
    const { cursor: text } = request.params as { cursor?: unknown }
    const cursor = parseCursor(`${text}`)
    if (this.#state === 'closed' || this.#state === 'starting' || !cursor) return false
    // Messages that still come on the old socket count as lost.
    this.#socket?.close(CLOSE.interrupted)
    this.#stopGrace()
    this.#watch(socket)
    const received = this.#receivedCount
    socket.send({ jsonrpc: '2.0', id: request.id, result: { received }, cursor: text, received } as Message)
    this.#attach(socket, cursor)
    return true
  }

  close(reason: ConnectionEnd): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#stopGrace()
    this.#stream.close(reason === 'deleted' ? 'gone' : reason)
    this.#agent.leave(this)
    this.#host.onClose()
    this.#host.report({ type: 'connection_closed', connectionId: this.#id, reason })
  }

  // The client's socket

  #watch(socket: ServerSocket): void {
    this.#socket = socket
    void socket.closed.then((code) => {
      if (this.#socket === socket) this.#left(code)
    })
  }

  #withTerms(answer: Message): Message {
    const terms = {
      ...termsIn(answer.result),
      resume: this.#id,
      heartbeatMs: this.#host.settings.heartbeatMs,
    }
    const cursor = cursorText(0, this.#stream.epoch)
    return { ...answer, result: withTerms(answer.result, terms), cursor, received: 0 } as Message
  }

  #attach(socket: ServerSocket, cursor: Cursor | undefined): void {
    const { heartbeatMs } = this.#host.settings
    const received = this.canResume ? () => this.#receivedCount : undefined
    const position = { epoch: this.#stream.epoch, id: cursor?.id ?? 0 }
    this.#stream.attachTransport(
      new SocketTransport(socket.webSocket, position, heartbeatMs, received),
      cursor,
    )
    this.#agent.presenceChanged()
    socket.listen((message) => this.#receive(message))
  }

  /** The socket was closed, by whichever end. */
  #left(code: number): void {
    const isDone = code !== CLOSE.broken && (this.#state === 'draining' || code === CLOSE.done)
    if (this.#state === 'starting') this.close('not_initialized')
    else if (this.#state === 'draining' && isDone) this.close('agent_gone')
    else if (isDone || !this.canResume) this.close('deleted')
    else {
      this.#stopGrace = after(this.#host.settings.sessionGraceMs, () => this.close('expired'))
      this.#agent.presenceChanged()
    }
  }

  // Messages of the client

  #receive(received: Message): void {
    const { maxPendingRequests } = this.#host.settings.limits
    if (this.#agent.backlog >= maxPendingRequests) {
      this.#socket?.close(CLOSE.tryLater, 'maxPendingRequests')
      return
    }
    this.#receivedCount++
    const message = limitDepth(received, (error) => this.#stream.reply(error))
    if (!message) {
      this.#host.report({ type: 'message_dropped', connectionId: this.#id })
      return
    }
    const objection = this.#objectionTo(message)
    if (objection !== undefined) {
      if (isRequest(message)) this.#stream.reply(errorResponse(message.id, objection))
      return
    }
    const key = isRequest(message) ? keyOf(message.id) : undefined
    if (key !== undefined) this.#requests.set(key, message)
    void this.#agent.receive(this, message).then((wasRead) => {
      if (wasRead || key === undefined || !this.#requests.delete(key)) return
      this.#stream.reply(errorResponse(message.id, AGENT_GONE))
    })
  }

  /** Returns why a message is not for the agent. */
  #objectionTo(message: Message): string | undefined {
    // The id of a response was made by the agent.
    if (isResponse(message)) return undefined
    const { maxIdLength, maxPendingRequests } = this.#host.settings.limits
    const session = sessionOf(message)
    const isTooLong = (id: unknown) => typeof id === 'string' && id.length > maxIdLength
    if (isTooLong(session) || isTooLong(message.id)) return 'the id is too long'
    if (!isRequest(message)) return undefined
    if (message.method === 'initialize') return 'already initialized'
    if (this.#requests.size >= maxPendingRequests) return 'too many requests'
    // Reusing an id would get around that limit.
    if (this.#requests.has(keyOf(message.id))) return 'a request with this id is pending'
    if (session === undefined || ruleOf(message).effect === 'inspect') return undefined
    return this.#hasRoomFor(session) ? undefined : 'too many sessions'
  }

  #hasRoomFor(session: string): boolean {
    if (this.#sessions.has(session)) return true
    if (this.#sessions.size >= this.#host.settings.limits.maxSessions) return false
    this.#sessions.add(session)
    return true
  }

  // Messages of the agent

  get isAttached(): boolean {
    return this.#stream.isAttached
  }

  send(message: Message): boolean {
    if (this.#state === 'draining' || this.#state === 'closed') return false
    return this.#stream.publish(message) !== undefined
  }

  respond(answer: Message): boolean {
    if (this.#state === 'closed') return false
    const key = keyOf(answer.id)
    const request = this.#requests.get(key)
    this.#requests.delete(key)
    const created = sessionInResult(answer)
    const hasRoom = created === undefined || this.#hasRoomFor(created)
    this.#stream.reply(hasRoom ? answer : undeliverable(answer.id))
    if (request && ruleOf(request).effect === 'end' && 'result' in answer) {
      this.#sessions.delete(`${sessionOf(request)}`)
    }
    return hasRoom
  }

  /** One stream carries all sessions. */
  hasOpened(): boolean {
    return true
  }

  whenCaughtUp(): Promise<void> | undefined {
    return this.#stream.whenCaughtUp()
  }

  whenReady(): Promise<void> | undefined {
    return this.#stream.whenReady()
  }

  agentGone(): void {
    // `initialize` has not returned yet.
    if (this.#state !== 'open') return
    this.#state = 'draining'
    this.#stream.reply(streamError('gone'))
    this.#stream.end()
  }
}
