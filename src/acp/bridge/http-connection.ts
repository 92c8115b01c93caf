/*
 * One client's connection over HTTP: what its agent says goes out on streams, and what it posts goes to the agent.
 *
 * A connection has a stream of its own and one for each session. A notification or a question goes out on the stream of the
 * session that it names, an answer on the stream that its request belongs to.
 *
 * States:
 *
 * - *Starting*: the client waits for the answer to `initialize`.
 * - *Open*: the agent has answered.
 * - *Draining*: the agent is gone. Every stream ends after what it said last. The client can still fetch what it has missed.
 * - *Closed*: every stream is closed, and the connection has left its agent. `close` is the only way there, from any state.
 *
 * Grace: a client that has not opened the connection's own stream, or has left it, has `connectionGraceMs` to come back. After
 * that, the connection closes as soon as it has no session, so that it never takes a session with it that is in its own grace.
 */

import { type Cursor, parseCursor } from '../../last-event-id/index.ts'
import type { SessionRegistry } from '../../session/index.ts'
import { createError } from '../../util/errors.ts'
import { after } from '../../util/timer.ts'
import type { Agent } from '../agent/agent.ts'
import type { ClientConnection } from '../agent/client-connection.ts'
import { AGENT_GONE } from '../agent/client-request.ts'
import type { AcpDiagnostic, ConnectionEnd } from '../diagnostics.ts'
import {
  isRequest,
  isResponse,
  type Message,
  sessionInResult,
  sessionOf,
  undeliverable,
} from '../messages.ts'
import { ruleOf } from '../protocol.ts'
import { SESSION_EXPIRED } from '../wire.ts'
import { ClientRequests } from './client-requests.ts'
import { accepted, textResponse } from './http.ts'
import type { BridgeSettings } from './options.ts'
import { SessionStreams } from './session-streams.ts'
import { streamError } from './sse-transport.ts'
import { AcpStream, type StreamChange } from './stream.ts'

/** The bridge, as its connections see it. */
export interface ConnectionHost {
  readonly settings: BridgeSettings
  readonly registry: SessionRegistry
  readonly report: (diagnostic: AcpDiagnostic) => void
  /** The connection has closed. */
  readonly onClose: () => void
}

export class HttpConnection implements ClientConnection {
  readonly id: string
  /** Who opened the connection, if `authorize` says so. Nobody else may use it. */
  readonly owner: string | undefined
  agent: Agent
  clientName: unknown
  readonly #host: ConnectionHost
  readonly #requests = new ClientRequests()
  readonly #ownStream: AcpStream
  readonly #sessions: SessionStreams
  #state: 'starting' | 'open' | 'draining' | 'closed' = 'starting'
  #stopGrace = () => {}
  #isGraceOver = false

  constructor(id: string, owner: string | undefined, agent: Agent, host: ConnectionHost) {
    this.id = id
    this.owner = owner
    this.agent = agent
    this.#host = host
    this.#ownStream = this.#createStream(undefined)
    this.#sessions = new SessionStreams(host.settings.limits, (sessionId) => this.#createStream(sessionId))
    host.report({ type: 'connection_opened', connectionId: id })
  }

  get stats(): { readonly sessions: number; readonly streams: number; readonly pending: number } {
    return {
      sessions: this.#sessions.size,
      streams: this.#allStreams().filter((stream) => stream.isAttached).length,
      pending: this.#requests.size,
    }
  }

  /** Resolves with the agent's answer. Rejects if there is none, or if the connection closes before. */
  async initialize(message: Message): Promise<Message> {
    const { agent, response: answer } = await this.agent.initialize(this, message)
    this.agent = agent
    if (this.#state === 'closed') agent.leave(this)
    if (this.#state === 'closed') throw createError('closed', 'the connection is closed')
    this.#state = 'open'
    if (this.agent.isGone) this.agentGone()
    else this.#startGrace()
    return answer
  }

  close(reason: ConnectionEnd): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#stopGrace()
    const code = reason === 'deleted' ? 'gone' : reason
    for (const stream of this.#allStreams()) stream.close(code)
    this.agent.leave(this)
    this.#host.onClose()
    this.#host.report({ type: 'connection_closed', connectionId: this.id, reason })
  }

  // Requests of the client

  /** Answers the POST of a message: 202 once the agent has it, also where it had it before. */
  async post(message: Message, sessionId: string | undefined): Promise<Response> {
    if (this.#state === 'draining' || this.#state === 'closed') return this.#answerWithoutAgent(message)
    if (this.agent.backlog >= this.#host.settings.limits.maxPendingRequests) return tooManyRequests()
    const refusal = isResponse(message)
      ? this.#checkAnswer(message, sessionId)
      : this.#checkCall(message, sessionId)
    if (refusal) return refusal
    const wasRead = await this.agent.receive(this, message, sessionId)
    return wasRead ? accepted() : this.#answerWithoutAgent(message)
  }

  /** Returns the response if the answer is not for the agent. */
  #checkAnswer(answer: Message, sessionId: string | undefined): Response | undefined {
    const question = this.agent.requests.find(answer.id)
    if (question?.sessionId === undefined) return undefined
    // The two differ for a subagent's request.
    return [question.sessionId, sessionOf(question.message)].includes(sessionId) ? undefined : otherSession()
  }

  /** Returns the response if the call is not for the agent. */
  #checkCall(call: Message, sessionId: string | undefined): Response | undefined {
    const named = sessionOf(call)
    const { needsSession } = ruleOf(call)
    const isMissing = named === undefined && sessionId === undefined && needsSession
    if (isMissing || (named !== undefined && named !== sessionId)) return otherSession()
    if (this.#isTooLong(sessionId) || this.#isTooLong(call.id)) return idTooLong()
    if (!isRequest(call)) return undefined
    if (this.#requests.wasAccepted(call.id)) return accepted()
    if (this.#requests.size >= this.#host.settings.limits.maxPendingRequests) return tooManyRequests()
    // The answer will need the stream.
    if (sessionId !== undefined && !this.#sessions.getOrCreate(sessionId)) return tooManySessions()
    this.#requests.add(call, sessionId)
    return undefined
  }

  /**
   * Answers the POST of a message that the agent will never take. Not with 404, for which clients give up what they have not
   * read yet. Messages that expect no answer are accepted: the streams say that the agent is gone.
   */
  #answerWithoutAgent(message: Message): Response {
    if (this.#state === 'closed') return unknownConnection()
    if (!isRequest(message)) return accepted()
    this.#requests.remove(message.id)
    return textResponse(409, AGENT_GONE)
  }

  /** Answers a GET with the stream of a session, or with the connection's own. */
  openStream(request: Request, sessionId: string | undefined): Response {
    if (this.#state === 'closed') return unknownConnection()
    if (this.#isTooLong(sessionId)) return idTooLong()
    let hasInvalidCursor = false
    // A page of another origin sends it in the query, since the header would need a preflight.
    const lastEventId =
      request.headers.get('last-event-id') || new URL(request.url).searchParams.get('lastEventId')
    const cursor = parseCursor(lastEventId, (value) => {
      hasInvalidCursor = true
      this.#host.report({ type: 'invalid_last_event_id', ...this.#idsOf(sessionId), value })
    })
    const stream = sessionId === undefined ? this.#ownStream : this.#sessionStreamFor(sessionId, cursor)
    if (stream instanceof Response) return stream
    const response = stream.attach(request, cursor, hasInvalidCursor)
    if (stream === this.#ownStream && stream.isAttached && this.#state === 'open') {
      this.#stopGrace()
      this.#isGraceOver = false
    }
    this.agent.presenceChanged()
    return response
  }

  // Messages of the agent

  get isAttached(): boolean {
    return this.#allStreams().some((stream) => stream.isAttached)
  }

  send(message: Message, sessionId: string | undefined): boolean {
    if (this.#state === 'draining' || this.#state === 'closed') return false
    const stream = sessionId === undefined ? this.#ownStream : this.#sessions.getForAgent(sessionId)
    return stream?.publish(message) !== undefined
  }

  respond(answer: Message, sessionId: string | undefined): boolean {
    if (this.#state === 'closed') return false
    const request = this.#requests.remove(answer.id)
    const named = sessionInResult(answer)
    const canHaveStream = named === undefined || this.#sessions.getOrCreate(named) !== undefined
    this.#streamOf(sessionId)?.reply(canHaveStream ? answer : undeliverable(answer.id))
    if (request?.sessionId !== undefined && ruleOf(request).effect === 'end' && 'result' in answer) {
      this.#sessions.markClosed(request.sessionId)
    }
    return canHaveStream
  }

  hasOpened(sessionId: string): boolean {
    return this.#sessions.get(sessionId)?.wasOpened ?? false
  }

  whenCaughtUp(sessionId: string | undefined): Promise<void> | undefined {
    return this.#streamOf(sessionId)?.whenCaughtUp()
  }

  whenReady(sessionId: string): Promise<void> | undefined {
    return this.#sessions.get(sessionId)?.whenReady()
  }

  agentGone(): void {
    // `initialize` has not returned yet.
    if (this.#state !== 'open') return
    this.#state = 'draining'
    for (const stream of this.#allStreams()) {
      stream.reply(streamError('gone'))
      stream.end()
    }
    this.#startGrace()
  }

  // Streams

  #createStream(sessionId: string | undefined): AcpStream {
    const { registry, settings } = this.#host
    const isOwn = sessionId === undefined
    return new AcpStream({
      registry,
      id: isOwn ? this.id : `${this.id}/${sessionId}`,
      sessionId,
      // The connection itself watches over its own stream, since that depends on its sessions.
      graceMs: isOwn ? Infinity : settings.sessionGraceMs,
      stallTimeoutMs: 0,
      settings,
      listener: {
        onChange: (type) => {
          // The client has closed this session itself, so it did not expire.
          if (type === 'session_expired' && this.#sessions.isClosed(sessionId)) return
          this.#report(type, sessionId)
          if (type !== 'stream_detached') return
          if (isOwn) this.#startGrace()
          this.agent.presenceChanged()
        },
        onClose: (reason) => {
          if (isOwn) this.close('overflow')
          else this.#sessionEnded(sessionId, reason)
        },
        isOpen: (question) => this.agent.requests.isPending(question),
      },
    })
  }

  #sessionEnded(sessionId: string, reason: string | undefined): void {
    const hasReason = reason !== undefined && !this.#sessions.isClosed(sessionId)
    this.#sessions.remove(sessionId)
    this.#host.report({ type: 'session_closed', ...this.#idsOf(sessionId), ...(hasReason && { reason }) })
    this.agent.leaveSession(this, sessionId)
    this.#closeIfAbandoned()
  }

  /** For a GET. With a cursor, the client comes back to a stream that it knows. The cursor `0` is from in front of a stream. */
  #sessionStreamFor(sessionId: string, cursor: Cursor | undefined): AcpStream | Response {
    const stream = this.#sessions.get(sessionId)
    if (cursor && stream) return stream
    const comesBack = cursor && (cursor.id > 0 || cursor.epoch !== undefined)
    // It is told once that the stream has ended, and may then begin another.
    const hasEnded = cursor && this.#sessions.forgetEnd(sessionId)
    if (this.#state === 'draining' || comesBack || hasEnded) return sessionExpired()
    return this.#sessions.getOrCreate(sessionId) ?? tooManySessions()
  }

  #streamOf(sessionId: string | undefined): AcpStream | undefined {
    return sessionId === undefined ? this.#ownStream : this.#sessions.get(sessionId)
  }

  #allStreams(): AcpStream[] {
    return [...this.#sessions.all(), this.#ownStream]
  }

  #startGrace(): void {
    this.#stopGrace()
    this.#isGraceOver = false
    this.#stopGrace = after(this.#host.settings.connectionGraceMs, () => {
      this.#isGraceOver = true
      this.#closeIfAbandoned()
    })
  }

  #closeIfAbandoned(): void {
    if (!this.#isGraceOver || this.#sessions.size > 0) return
    this.close(this.#state === 'draining' ? 'agent_gone' : 'expired')
  }

  // Helpers

  #isTooLong(id: unknown): boolean {
    return typeof id === 'string' && id.length > this.#host.settings.limits.maxIdLength
  }

  #idsOf(sessionId: string | undefined) {
    return { connectionId: this.id, ...(sessionId !== undefined && { sessionId }) }
  }

  #report(type: StreamChange, sessionId?: string): void {
    this.#host.report({ type, ...this.#idsOf(sessionId) })
  }
}

export const unknownConnection = () => textResponse(404, 'Unknown Acp-Connection-Id')
const otherSession = () => textResponse(400, 'Missing or mismatched Acp-Session-Id')
const idTooLong = () => textResponse(400, 'The id is too long')
const sessionExpired = () => textResponse(409, SESSION_EXPIRED)
// Clients take 429 for "later", but a session ends only when its client ends it.
const tooManySessions = () => textResponse(409, 'Too many sessions')
const tooManyRequests = () => textResponse(429, 'Too many requests')
