/*
 * The client's end of ACP: one pair of message streams, over as many connections to the bridge as it takes. What carries them is the
 * wire's affair (connection.ts).
 *
 * States:
 *
 * - *New*: the first message must be `initialize`.
 * - *Connected*: messages pass. The connection survives cuts by itself.
 * - *Reconnecting*: the bridge has forgotten the connection, or was started anew. The client initializes another one, and opens its
 *   sessions there again. What the user writes meanwhile waits.
 * - *Over*: `#end` is the only way there.
 */

import { callSafely, RetryPolicy } from '../../client/internal.ts'
import { createError } from '../../util/errors.ts'
import { onAbort } from '../../util/on-abort.ts'
import { now } from '../../util/timer.ts'
import { limitDepth, tooDeepError } from '../depth-limit.ts'
import { termsIn, withTerms } from '../initialize-terms.ts'
import {
  errorResponse,
  fieldsOf,
  isRequest,
  isResponse,
  keyOf,
  type Message,
  type MessageStream,
  OWN_METHODS,
  sessionInResult,
  sessionOf,
} from '../messages.ts'
import { ruleOf, updateIn } from '../protocol.ts'
import { Subagents } from '../subagents.ts'
import { retentionOf } from '../updates.ts'
import { HISTORY, LOGGED_OUT } from '../wire.ts'
import { AgentSetup, wantsAuthentication } from './agent-setup.ts'
import type { BridgeConnection, Connected, Wire } from './connection.ts'
import { explainRefusal, forgottenAgain, providersRefused } from './errors.ts'
import { MessagePair } from './message-pair.ts'
import type { ClientSettings } from './options.ts'
import { isHttpError } from './posts.ts'
import { AskedQuestions } from './questions.ts'
import { type UnansweredRequest, UnansweredRequests } from './requests.ts'
import { ClientState } from './saved-state.ts'
import { ClientSessions } from './sessions.ts'

/** A connection that was lost earlier than this did not work. After so many in a row, the next one would not work either. */
const STABLE_CONNECTION_MS = 10_000
const MAX_LOST = 4

/** A connection to an ACP server. Pass it to `client().connect()` of `@agentclientprotocol/sdk`. */
export interface AcpClientStream extends MessageStream {
  /**
   * IDs of the sessions that were used and not closed, most recent last, excluding any that failed to load. With the
   * `state` option, includes the previous page's sessions so that this page can load them.
   */
  readonly sessions: readonly string[]
}

export class AcpClient {
  readonly stream: AcpClientStream
  readonly #user: MessagePair
  readonly #settings: ClientSettings
  readonly #wire: Wire
  readonly #state: ClientState
  /** Aborts when the client ends, and with it every request. */
  readonly #life = new AbortController()
  /** Kept here because React Native's signals drop the reason. */
  #endReason: unknown
  readonly #requests = new UnansweredRequests((answer) => this.#user.deliver(answer))
  readonly #questions = new AskedQuestions(
    (message) => this.#user.deliver(message),
    (answer) => void this.#postAnswer(answer).catch((error) => this.#end(error)),
  )
  readonly #forgetSignal: () => void
  readonly #sessions: ClientSessions
  readonly #setup = new AgentSetup((method, params) => this.#ask(method, params))
  readonly #subagents = new Subagents()
  /** Tells the bridge whose prompts are whose. The next page has another one. */
  readonly #name = `${Math.random()}`
  /** The user's `initialize`. */
  #greeting!: Message
  #connection: BridgeConnection | undefined
  #connectedAt = 0
  /** Paces and counts the connections in a row that did not work. The wire retries each handshake itself. */
  readonly #reconnects: RetryPolicy
  /** Settles when there is a connection again, or the client is over. Never rejects. */
  #reconnection: Promise<void> | undefined
  /** The last call about each session that waits until the session is open again. A cancellation must not overtake its prompt. */
  readonly #waiting = new Map<string | undefined, Promise<void>>()
  #ownRequests = 0
  /** Resolves when the server has answered the DELETE, or cannot be reached. Undefined before the end. */
  #ended: Promise<void> | undefined

  constructor(settings: ClientSettings, wire: Wire) {
    this.#settings = settings
    this.#wire = wire
    this.#reconnects = new RetryPolicy({ ...settings, maxRetries: MAX_LOST })
    const state = new ClientState(this.#settings.state, this.#settings.url)
    this.#state = state
    const close = () => this.#end()
    this.#user = new MessagePair({ write: (message) => this.#write(message), close })
    this.stream = {
      ...this.#user.stream,
      get sessions() {
        return state.sessions
      },
    }
    this.#sessions = new ClientSessions({
      requests: this.#requests,
      questions: this.#questions,
      setup: this.#setup,
      deliver: (message) => this.#user.deliver(message),
      forget: (session) => state.forget(session),
    })
    this.#forgetSignal = onAbort(this.#settings.signal, close)
  }

  /** Ends the client. What was received may still be read, but not after an error. */
  #end(error?: unknown): Promise<void> {
    if (!this.#ended) {
      this.#forgetSignal?.()
      this.#endReason = error ?? createError('closed', 'the stream is closed')
      this.#life.abort(this.#endReason)
      this.#user.end(error)
      this.#ended = this.#connection?.close() ?? Promise.resolve()
    }
    return this.#ended
  }

  #throwIfEnded(): void {
    if (this.#life.signal.aborted) throw this.#endReason
  }

  async #write(written: Message): Promise<void> {
    this.#throwIfEnded()
    const message = this.#limitDepth(written, (error) => this.#user.deliver(error))
    if (!message) return
    try {
      await (this.#connection ? this.#post(message) : this.#initialize(message))
    } catch (error) {
      void this.#end(error)
      throw error
    }
  }

  #limitDepth(message: Message, respond: (error: Message) => void): Message | undefined {
    const limited = limitDepth(message, respond)
    if (limited !== message) callSafely(() => this.#settings.onError?.(tooDeepError()))
    return limited
  }

  // Connections

  async #initialize(message: Message): Promise<void> {
    if (message.method !== 'initialize' || !isRequest(message))
      throw createError('not_initialized', 'initialize must come first')
    this.#greeting = message
    try {
      const connected = await this.#wire.connect(this.#nextGreeting(), this.#life.signal)
      const { answer } = connected
      this.#user.deliver(
        termsIn(answer.result) ? { ...answer, result: withTerms(answer.result, undefined) } : answer,
      )
      this.#use(connected)
    } catch (error) {
      throw explainRefusal(error)
    }
  }

  /** `initialize` with the name of the client, and the id of the connection that it had before, whose agent it wants back. */
  #nextGreeting(): Message {
    const { connection } = this.#state
    const { params } = this.#greeting
    const terms = { ...termsIn(params), connection, client: this.#name }
    return { ...this.#greeting, params: withTerms(params, terms) }
  }

  #use({ connection, answer }: Connected): void {
    const { signal } = this.#life
    if (signal.aborted) void connection.close()
    this.#throwIfEnded()
    this.#sessions.agentIs(answer.result)
    this.#state.connection = connection.id
    this.#connectedAt = now()
    this.#connection = connection
    connection.listen({
      onMessage: (message, session) => this.#receive(message, session),
      onSessionEnd: (session, error) => this.#sessionEnded(session, error),
      onLost: (cause, unconfirmed) => {
        this.#questions.lose(unconfirmed)
        this.#reconnection = this.#reconnect(cause)
        this.#sendAgain(unconfirmed)
      },
      onEnd: (error) => this.#end(explainRefusal(error)),
    })
  }

  /** The connection is lost: opens another one, and every session there again. Never rejects. */
  async #reconnect(cause: unknown): Promise<void> {
    const hasWorked = now() - this.#connectedAt >= STABLE_CONNECTION_MS
    this.#requests.lose()
    const { signal } = this.#life
    try {
      // Without a cause the bridge was closed, and needs a moment until it is there again.
      const failure = { error: cause, hasWorked, isUrgent: hasWorked && cause !== undefined }
      if (!(await this.#reconnects.wait(failure, signal))) throw forgottenAgain(cause)
      const connected = await this.#wire.reconnect(this.#nextGreeting(), signal)
      this.#use(connected)
      if ('error' in connected.answer)
        throw createError('not_initialized', 'the agent refused to be initialized again')
      const { openRequests } = termsIn(connected.answer.result) ?? {}
      const isSameAgent = Array.isArray(openRequests)
      this.#questions.withdrawOrphans(isSameAgent ? openRequests : [], (session) =>
        this.#sessions.isOpen(session),
      )
      this.#setup.reconnected(!isSameAgent, (error) => this.#end(providersRefused(error)))
    } catch (error) {
      void this.#end(explainRefusal(error))
      return
    }
    this.#sessions.reopenAll()
  }

  // From the user to the agent

  async #post(message: Message): Promise<void> {
    if (isResponse(message)) return this.#postAnswer(message)
    const session = sessionOf(message)
    if (session !== undefined && !this.#connection?.canCarry(session)) {
      if (isRequest(message))
        this.#user.deliver(errorResponse(message.id, 'no stream is available to deliver the message'))
      return
    }
    let send = () => this.#send(message, session)
    if (isRequest(message)) {
      if (session !== undefined && this.#sessions.isOpen(session)) this.#state.use(session)
      const request = this.#requests.add(message)
      send = () => this.#request(message, request)
    }
    const place = session ?? this.#requests.sessionOfCancelled(message)
    // Only then it is known which sessions the agent has to open again.
    await this.#openConnection()
    if (this.#waiting.has(place) || this.#sessions.whenReopened(place)) this.#sendLater(place, send)
    else await send()
  }

  async #postAnswer(answer: Message): Promise<void> {
    if (!this.#questions.isWanted(answer)) return
    try {
      await this.#send(answer, this.#questions.sessionOf(answer))
    } finally {
      this.#questions.answered(answer)
    }
  }

  /** Sends a notification or an answer. Rejects where that ends the client. */
  async #send(message: Message, session: string | undefined): Promise<void> {
    const connection = await this.#openConnection()
    try {
      await connection.post(message, session, this.#life.signal)
    } catch (error) {
      // An answer waits until its question comes again: the next agent may ask another one with the same id.
      if (connection.isLost) return isResponse(message) ? undefined : this.#send(message, session)
      // The session is over, and the message with it.
      const isOfSession = isHttpError(error) && error.status === 409 && session !== undefined
      if (!isOfSession) throw explainRefusal(error)
    }
  }

  /** Sends the notifications that the last connection may have lost. Requests must not run twice, and answers wait for their questions. */
  #sendAgain(messages: readonly Message[]): void {
    for (const message of messages) {
      if (isRequest(message) || isResponse(message)) continue
      this.#send(message, sessionOf(message)).catch((error) => this.#end(error))
    }
  }

  /** Sends a request, or answers it with why it was refused. Rejects where that ends the client. */
  async #request(message: Message, request: UnansweredRequest): Promise<void> {
    const { session } = request
    const connection = await this.#openConnection()
    const doubt = { mayHaveArrived: false }
    try {
      if (session !== undefined) await connection.openSession(session)
      await connection.post(message, session, this.#life.signal, doubt)
      if (request.state === 'sent') request.state = 'accepted'
    } catch (error) {
      this.#throwIfEnded()
      if (connection.isLost) {
        // It must not run twice.
        if (doubt.mayHaveArrived || request.onAnswer) this.#requests.fail(request, 'connection_lost')
        else this.#sendLater(session, () => this.#request(message, request))
      } else if (!isHttpError(error) || endsConnection(error.status)) throw explainRefusal(error)
      else {
        const { message: reason, status, body } = error
        this.#requests.settle(request, errorResponse(message.id, reason, { status, body }))
      }
    }
  }

  /**
   * Sends a call when its session is open again, after those that wait for the same. The user does not wait for that: to open the
   * session, the agent may need an answer that is written after the call.
   */
  #sendLater(session: string | undefined, send: () => Promise<void>): void {
    const sent = Promise.resolve(this.#waiting.get(session))
      .then(() => this.#sendOnceOpen(session, send))
      .catch((error) => this.#end(error))
      .then(() => {
        if (this.#waiting.get(session) === sent) this.#waiting.delete(session)
      })
    this.#waiting.set(session, sent)
  }

  async #sendOnceOpen(session: string | undefined, send: () => Promise<void>): Promise<void> {
    await this.#openConnection()
    const reopened = this.#sessions.whenReopened(session)
    if (!reopened) return send()
    await reopened
    return this.#sendOnceOpen(session, send)
  }

  /** Sends a request of the client's own. Resolves with undefined if the connection is lost. */
  #ask(method: string, params: object): Promise<Message | undefined> {
    const connection = this.#connection
    const id = `resumable-bus ${++this.#ownRequests}`
    const message = { jsonrpc: '2.0', id, method, params }
    return new Promise((resolve) => {
      const onAnswer = (answer: Message) => resolve(connection?.isLost ? undefined : answer)
      this.#request(message, this.#requests.add(message, onAnswer)).catch((error) => this.#end(error))
    })
  }

  async #openConnection(): Promise<BridgeConnection> {
    await this.#reconnection
    this.#throwIfEnded()
    return this.#connection as BridgeConnection
  }

  // From the agent to the user

  /** Takes in a message of the server. `about` is the session whose stream it came on, or over WebSocket the one that it names. */
  #receive(received: Message, about: string | undefined): void {
    const message = this.#limitDepth(received, (refusal) =>
      this.#send(refusal, about).catch((error) => this.#end(error)),
    )
    if (!message) return
    this.#subagents.observe(message)
    const session =
      about === undefined || this.#sessions.isOpen(about) ? about : this.#subagents.rootOf(about)
    if (isResponse(message) && keyOf(message.id) !== '' && message.id !== null) this.#receiveResponse(message)
    else if (!isRequest(message)) this.#receiveNotification(message, session)
    else if (this.#questions.isNew(message, session)) this.#user.deliver(message)
  }

  #receiveResponse(response: Message): void {
    const request = this.#requests.take(response.id)
    // The server repeats responses that the client has not confirmed.
    if (!request) return
    if (request.onAnswer) {
      request.onAnswer(response)
      return
    }
    const { session } = request
    const { effect } = ruleOf(request)
    if ('result' in response) this.#succeeded(request, response)
    // Else the next page would try to load it, too.
    else if (effect === 'open' && !wantsAuthentication(response)) this.#state.forget(`${session}`)
    // Over HTTP/1.1, a list that checks the status of its sessions would use up the browser's six connections.
    if (
      effect === 'inspect' &&
      session !== undefined &&
      !this.#sessions.isOpen(session) &&
      !this.#requests.hasAny(session)
    ) {
      this.#connection?.closeSession(session)
    }
    this.#user.deliver(response)
  }

  #receiveNotification(message: Message, session: string | undefined): void {
    const { method, params } = message
    if (method === '$/cancel_request') this.#questions.cancelled(params)
    else if (method === OWN_METHODS + LOGGED_OUT) this.#setup.loggedOut()
    else if (session !== undefined) {
      const update = updateIn(message)
      const isHistory = update ? retentionOf(update) !== 'live' : method === OWN_METHODS + HISTORY
      // The user has this history, and is told to load it if some is missing.
      if (isHistory && this.#sessions.whenReopened(session)) return
      const isLoss = method === `${OWN_METHODS}state_resync_required`
      if (isLoss && !this.#sessions.isNewLoss(session, params)) return
      if (method === `${OWN_METHODS}turn`) this.#requests.found(params)
      if (update) this.#sessions.configured(sessionOf(message), update)
    }
    this.#user.deliver(message)
  }

  #succeeded(request: UnansweredRequest, response: Message): void {
    const { params, session } = request
    const { effect } = ruleOf(request)
    this.#setup.succeeded(request)
    const newSession = sessionInResult(response)
    if (newSession !== undefined && newSession !== session && this.#connection?.canCarry(newSession)) {
      this.#sessions.opened(newSession, params)
      this.#state.use(newSession)
      void this.#connection.openSession(newSession)
    }
    if (session === undefined || effect === 'create' || effect === 'inspect') return
    if (effect === 'open') {
      this.#sessions.opened(session, params)
      this.#state.use(session)
    } else if (effect === 'end') {
      this.#sessions.closed(session)
      this.#state.forget(session)
      this.#connection?.closeSession(session)
    }
    this.#sessions.configured(session, fieldsOf(response.result))
  }

  #sessionEnded(session: string, error: unknown): void {
    if (error === undefined) this.#requests.failSession(session, 'gone')
    else if (isHttpError(error) && error.status === 409) {
      this.#requests.lose(session)
      this.#sessions.reopen(session)
    } else void this.#end(explainRefusal(error))
  }
}

/** Whether a refusal with this status means more than that one request has failed. */
function endsConnection(status: number): boolean {
  return status === 0 || status === 401 || status === 403
}
