/*
 * Passes messages between an agent and the clients that share it. Sessions and their turns belong to the user, not to one of the
 * user's connections: a page that was reloaded, a second tab and a second device join the session that runs.
 *
 * | message | the bridge |
 * |---|---|
 * | `initialize` | the first is passed on, later ones get the same answer |
 * | `session/load`, `session/resume`, not live | passed on. Updates go to the asker, after `_resumable_bus/history`, and into the transcript |
 * | the same, live | brings the same notification and the transcript (for `resume`, only current values), the state of the turn, open questions, then the answer with the current modes and options |
 * | `session/prompt` | goes to the others as a `user_message_chunk`. It waits while the turn of another client runs |
 * | `session/cancel` | passed on. Prompts that wait are answered `cancelled` |
 * | `session/close` | passed on by the last client in the session. Any other only leaves it; if the rest are disconnected and never return, it is passed on then |
 * | anything else from a client | passed on |
 * | an answer | goes to the asker. The others hear of the end of a turn: `_resumable_bus/turn` |
 * | `session/update` | goes to all in the session, and is retained as protocol.ts says |
 * | a question of the agent | goes to all in the session. The first result counts, an error only if nobody else is left to answer. The others get `$/cancel_request` |
 * | the agent exits | every connection ends |
 *
 * A session is live from the answer that opens it until it is closed. The agent is not asked for a live session again: some
 * agents answer that only when the turn has ended, and others leave out what the turn has said so far. Without a turn, it is
 * asked for a history that is in no transcript.
 */

import {
  cancelledResponse,
  fieldsOf,
  isRequest,
  isResponse,
  keyOf,
  type Message,
  notification,
  OWN_METHODS,
  ownNotification,
  sessionInResult,
  sessionOf,
} from '../messages.ts'
import { ruleOf, updateIn } from '../protocol.ts'
import { Subagents } from '../subagents.ts'
import { LOGGED_OUT } from '../wire.ts'
import type { ClientConnection } from './client-connection.ts'
import { FreezeWatch } from './freeze-watch.ts'
import { LiveSession, updateOf } from './live-session.ts'
import { McpHosts } from './mcp-hosts.ts'
import { Pauses } from './pauses.ts'
import type { AgentPeer } from './peer.ts'
import { Questions } from './questions.ts'
import { AgentRequests, type ClientRequest } from './requests.ts'
import { answer, cancelWaiting, refuse, replyAfterHistory } from './responses.ts'
import type { AgentSettings } from './settings.ts'
import type { Transcripts, Update } from './transcript.ts'
import { RunningTurns } from './turns.ts'

/** The agent, as its sessions see it. */
export interface SessionsHost {
  readonly settings: AgentSettings
  readonly transcripts: Transcripts
  readonly peer: AgentPeer
  readonly clients: ReadonlySet<ClientConnection>
  /** Turns go on though nobody is there, since their user can come back. */
  readonly isKept: boolean
  /** Has the owner's other agents let go of a session. False if one still works on it. */
  readonly releaseElsewhere: (sessionId: string) => boolean
  readonly report: (type: 'message_dropped' | 'permission_timeout', sessionId?: string) => void
  readonly onFrozen: () => void
}

/** Prefix of the ids of the bridge's own requests, whose responses nobody waits for. */
const OWN_ID = 'resumable-bus bridge '
const LIVE_ELSEWHERE = 'the session is in use by another agent: close it there first'

/**
 * How many sessions stay live without a client and without a turn. If there are more, those that were left first are forgotten, and
 * the agent loads them again.
 */
const MAX_LEFT_SESSIONS = 16

export class AgentSessions {
  readonly #host: SessionsHost
  readonly #peer: AgentPeer
  readonly #clients: ReadonlySet<ClientConnection>
  readonly #sessions = new Map<string, LiveSession>()
  readonly #requests = new AgentRequests()
  readonly questions: Questions
  readonly #pauses = new Pauses()
  readonly #subagents = new Subagents()
  readonly #mcpHosts: McpHosts
  readonly #freezeWatch: FreezeWatch
  #ownRequests = 0
  #turns = new RunningTurns(1)
  /** Sessions are live, for other clients to join. */
  #areLive: boolean
  /** The agent keeps its sessions, and can be asked for their history. */
  #canLoad = false

  /** `areShared`: other clients may join the sessions. */
  constructor(areShared: boolean, host: SessionsHost) {
    this.#areLive = areShared
    this.#host = host
    this.#peer = host.peer
    this.#clients = host.clients
    this.#mcpHosts = new McpHosts(host.settings.limits.maxIdLength)
    this.#freezeWatch = new FreezeWatch({
      timeoutMs: host.settings.cancelTimeoutMs,
      isBlocked: () => host.peer.isPaused || this.questions.size > 0,
      ping: () => this.#sendOwnRequest(`${OWN_METHODS}ping`, {}),
      onFrozen: host.onFrozen,
    })
    this.questions = new Questions({
      permissionTimeoutMs: host.settings.permissionTimeoutMs,
      answer: (answer) => host.peer.send(answer),
      clientsIn: (sessionId) => this.#clientsIn(sessionId),
      onTimeout: (sessionId) => host.report('permission_timeout', sessionId),
    })
  }

  get hasRunningTurn(): boolean {
    return this.#turns.isAnyRunning
  }

  /** To be called with the agent's answer to `initialize`, before any other message. */
  initialized(result: unknown): void {
    const { protocolVersion, agentCapabilities } = (result ?? {}) as {
      protocolVersion?: unknown
      agentCapabilities?: { loadSession?: unknown } | null
    }
    this.#canLoad = agentCapabilities?.loadSession === true
    this.#turns = new RunningTurns(Number(protocolVersion))
    // With version 2, clients say themselves from where on they want the history.
    if (Number(protocolVersion) >= 2) this.#areLive = false
  }

  // Clients that leave

  /** To be called when a client has connected or disconnected. */
  presenceChanged(): void {
    for (const session of this.#sessions.values()) {
      session.isClosing &&= !session.clients.some((client) => client.isAttached)
    }
  }

  /** To be called when a client cannot be reached about a session any more. */
  leaveSession(client: ClientConnection, sessionId: string): void {
    const session = this.#sessions.get(sessionId)
    session?.leave(client)
    this.questions.clientLeft(client, sessionId)
    if (session && session.clients.length > 0) return
    if (session?.isClosing) {
      this.#sendOwnRequest('session/close', { sessionId })
      this.#endSession(sessionId)
      return
    }
    if (!this.#host.isKept) {
      this.#abandon(sessionId)
      return
    }
    // Moved to the end: sessions without a client are forgotten in the order in which they were left.
    if (session && this.#sessions.delete(sessionId)) this.#sessions.set(sessionId, session)
    this.#forgetLeftSessions()
  }

  /** To be called when a client's connection has ended for good. */
  leave(client: ClientConnection): void {
    for (const session of [...this.#sessions.values()]) {
      // Prompts that wait are for the turn's user, who may come back.
      session.removeWaiting(
        ({ client: asker, message }) =>
          asker === client && !(this.#host.isKept && message.method === 'session/prompt'),
      )
      if (session.clients.includes(client)) this.leaveSession(client, session.id)
    }
    this.questions.clientLeft(client, undefined)
  }

  /** Lets another agent load the session. False if a client or a turn still needs it here. */
  release(sessionId: string): boolean {
    const session = this.#sessions.get(sessionId)
    if (session && !this.#isLeft(session)) return false
    this.#forget(session)
    return true
  }

  /** Cancels all turns and answers all questions, because the agent has no clients left. */
  abandonAll(): void {
    for (const sessionId of [...this.#sessions.keys()]) this.#abandon(sessionId)
    this.questions.cancelAll()
  }

  /** The agent says no more. Whoever waits for an answer gets an error. */
  refuseAll(): void {
    this.#freezeWatch.stop()
    const waiting = [...this.#sessions.values()].flatMap((session) => session.removeWaiting())
    for (const request of [...this.#requests.removeAll(), ...waiting]) refuse(request)
  }

  // From clients to the agent

  /** Takes any message of a client but `initialize`. Resolves with whether the agent has read it, or does not need to. */
  async receive(request: ClientRequest): Promise<boolean> {
    const { client, message } = request
    if (isResponse(message)) {
      const answer = this.questions.answered(client, message)
      return answer ? this.#peer.deliver(answer) : true
    }
    this.#mcpHosts.observe(client, message)
    const named = sessionOf(message)
    if (message.method === '$/cancel_request' && !isRequest(message)) return this.#cancelRequest(request)
    const session = this.#sessions.get(named ?? '')
    if (message.method === 'session/cancel') {
      const prompts = session?.removeWaiting((waiting) => waiting.message.method === 'session/prompt')
      for (const prompt of prompts ?? []) cancelWaiting(prompt)
    }
    if (named === undefined || !isRequest(message)) return this.#pass(request)
    if (ruleOf(message).effect === 'open') return this.#open(request, this.#sessionFor(named))
    if (message.method === 'session/prompt') return this.#prompt(request, this.#sessionFor(named))
    if (message.method === 'session/close' && session) return this.#close(request, session)
    return this.#pass(request)
  }

  async #pass(request: ClientRequest): Promise<boolean> {
    const sessionId = sessionOf(request.message)
    if (sessionId !== undefined && ruleOf(request.message).cancelsTurn) {
      this.#freezeWatch.cancelled(`turn ${sessionId}`, () => this.#turns.isRunning(sessionId))
    }
    if (!isRequest(request.message)) return this.#peer.deliver(request.message)
    const message = this.#requests.add(request)
    this.#turns.sent(message)
    const wasRead = await this.#peer.deliver(message)
    if (!wasRead) this.#requests.remove(message.id)
    return wasRead
  }

  #sendOwnRequest(method: string, params: object): void {
    this.#peer.send({ jsonrpc: '2.0', id: `${OWN_ID}${++this.#ownRequests}`, method, params })
  }

  async #open(request: ClientRequest, session: LiveSession): Promise<boolean> {
    const { client, message } = request
    const { id } = session
    session.isClosing = false
    if (session.isOpening) {
      session.wait(request)
      return true
    }
    const wantsHistory = message.method === 'session/load'
    // After a resume, and if the bridge needed the memory, only the agent has the history. It can be asked while no turn runs.
    const asksForHistory = wantsHistory && !session.hasHistory && this.#canLoad && !this.#turns.isRunning(id)
    const state = asksForHistory ? undefined : session.state
    if (!state && !this.#host.releaseElsewhere(id)) {
      refuse(request, LIVE_ELSEWHERE)
      return true
    }
    // They are only kept up to date while the session is live.
    if (!session.state) session.currentValues.clear()
    session.awaitsHistory = wantsHistory ? client : undefined
    if (state) session.historyBegins()
    else session.opening(wantsHistory)
    session.join(client, wantsHistory)
    // It is told that a turn runs, and then also how that ends, like a page that did not begin it.
    if (session.prompter === client) session.prompter = undefined
    const prompts = this.#bringPrompts(client, session)
    session.onceJoined(client, () => {
      if (state) client.send(turnState(id, this.#turns.isRunning(id), { prompts }), id)
      this.questions.ask([client], id)
    })
    if (!state) return this.#pass(request)
    replyAfterHistory(request, session, { jsonrpc: '2.0', id: message.id, result: state })
    return true
  }

  /** Sends the answers to a client's prompts to this connection, whichever it had before. Returns the ids of the prompts. */
  #bringPrompts(client: ClientConnection, { id, waiting }: LiveSession): unknown[] {
    const prompts = [...this.#requests.all(), ...waiting].filter(
      ({ client: asker, message }) =>
        message.method === 'session/prompt' &&
        sessionOf(message) === id &&
        (asker === client || (client.clientName !== undefined && asker.clientName === client.clientName)),
    )
    for (const prompt of prompts) Object.assign(prompt, { client, isOfOldView: true })
    return prompts.map(({ message }) => message.id)
  }

  async #prompt(request: ClientRequest, session: LiveSession): Promise<boolean> {
    // It may have left while the prompt waited.
    if (this.#clients.has(request.client)) session.include(request.client)
    session.isClosing = false
    const isOthersTurn = this.#turns.isRunning(session.id) && session.prompter !== request.client
    // While the agent brings the history of a live session anew, what it says is only for the client that has asked for that.
    const isReloading = session.isOpening && session.state !== undefined
    if (!isOthersTurn && !isReloading) return this.#beginTurn(request, session)
    // Waiting prompts outlive their connections, so the limit per connection does not bound them.
    if (session.waiting.length < this.#host.settings.limits.maxPendingRequests) session.wait(request)
    else refuse(request, 'too many requests')
    return true
  }

  #beginTurn(request: ClientRequest, session: LiveSession): Promise<boolean> {
    const { message, isOfOldView } = request
    const { prompt } = message.params as { prompt?: unknown }
    const client = isOfOldView ? undefined : request.client
    session.prompter = client
    for (const content of Array.isArray(prompt) ? prompt : []) {
      tellOthers(session, client, { sessionUpdate: 'user_message_chunk', content })
    }
    session.tell(turnState(session.id, true), client)
    return this.#pass(request)
  }

  async #close(request: ClientRequest, session: LiveSession): Promise<boolean> {
    const { client } = request
    if (session.clients.every((other) => other === client)) return this.#pass(request)
    for (const waiting of session.removeWaiting((other) => other.client === client)) cancelWaiting(waiting)
    this.leaveSession(client, session.id)
    session.isClosing = !session.clients.some((other) => other.isAttached)
    answer(request, {})
    return true
  }

  /** The request may wait here, or be with the agent, which knows it under another id. */
  async #cancelRequest({ client, message }: ClientRequest): Promise<boolean> {
    const params = (message.params ?? {}) as { requestId?: unknown }
    const key = keyOf(params.requestId)
    for (const session of this.#sessions.values()) {
      const waiting = session.removeWaiting(
        (request) => request.client === client && keyOf(request.message.id) === key,
      )
      for (const request of waiting) client.respond(cancelledResponse(request.message), request.sessionId)
    }
    const requestId = this.#requests.agentIdOf(client, params.requestId)
    if (requestId === undefined) return true
    this.#freezeWatch.cancelled(
      `request ${keyOf(requestId)}`,
      () => this.#requests.find(requestId) !== undefined,
    )
    return this.#peer.deliver({ ...message, params: { ...params, requestId } })
  }

  // From the agent to clients

  /** Takes a message of the agent. Returns a promise if the agent is to wait for its clients. */
  receiveFromAgent(message: Message): Promise<void> | undefined {
    this.#turns.received(message)
    const request = isResponse(message) ? this.#requests.remove(message.id) : undefined
    this.#freezeWatch.restart()
    if (!isResponse(message)) return this.#receiveCall(message)
    if (request) this.#receiveAnswer(request, { ...message, id: request.message.id })
    // With `id: null` the agent answers a message that it could not read.
    else if (message.id === null) for (const client of this.#clients) client.respond(message, undefined)
    else if (typeof message.id !== 'string' || !message.id.startsWith(OWN_ID))
      this.#host.report('message_dropped')
    return undefined
  }

  #receiveAnswer(request: ClientRequest, given: Message): void {
    const { client, message, sessionId } = request
    const session = this.#sessions.get(sessionOf(message) ?? '')
    if (session && ruleOf(message).effect === 'open') {
      this.#opened(request, session, given)
      return
    }
    if (session && message.method === 'session/prompt') {
      session.onceJoined(client, () => client.respond(given, sessionId))
      this.#endTurn(session, client, given.result)
      return
    }
    const wasSent = client.respond(given, sessionId)
    const created = sessionInResult(given)
    // An answer may also repeat the session that was asked about.
    const isNew = created !== undefined && created !== sessionOf(message)
    if (isNew && wasSent) this.#created(request, this.#sessionFor(created), given.result)
    if ('result' in given) this.#succeeded(request, session, given.result)
  }

  /** Applies what a successful request means for the other clients. */
  #succeeded({ client, message }: ClientRequest, session: LiveSession | undefined, result: unknown): void {
    const { effect, announce, patchState } = ruleOf(message)
    if (effect === 'logout') {
      for (const other of this.#clients)
        if (other !== client) other.send(ownNotification(LOGGED_OUT, {}), undefined)
    }
    if (!session) return
    if (effect === 'end') this.#endSession(session.id)
    const params = fieldsOf(message.params)
    const update = announce?.(params, fieldsOf(result))
    if (update) tellOthers(session, client, update)
    if (session.state) Object.assign(session.state, patchState?.(params, session.state))
  }

  #opened(request: ClientRequest, session: LiveSession, given: Message): void {
    const { client } = request
    session.opened(this.#areLive ? given.result : undefined)
    const { state } = session
    if ('result' in given) {
      session.historyBegins()
      replyAfterHistory(request, session, given)
    } else if (state) {
      // The session goes on, and only its history cannot be had. The client keeps what it shows.
      session.announceLoss(client)
      replyAfterHistory(request, session, { jsonrpc: '2.0', id: given.id, result: state })
    } else {
      replyAfterHistory(request, session, given)
      session.leave(client)
    }
    session.awaitsHistory = undefined
    for (const waiting of session.removeWaiting()) this.#retry(waiting)
  }

  /** The agent may have spoken of the session before its answer. */
  #created({ client, message }: ClientRequest, session: LiveSession, result: unknown): void {
    // The copy of another session has its history.
    if (message.method !== 'session/new') session.opening(false)
    session.opened(this.#areLive ? result : undefined)
    if (!session.clients.includes(client)) session.join(client, true)
    session.onceJoined(client, () => this.questions.ask([client], session.id))
  }

  #endTurn(session: LiveSession, client: ClientConnection, result: unknown): void {
    if (this.#turns.isRunning(session.id)) return
    const { stopReason } = (result ?? {}) as { stopReason?: unknown }
    session.tell(
      turnState(session.id, false, { stopReason }),
      session.prompter === client ? client : undefined,
    )
    const next = session.nextWaiting()
    if (next) this.#retry(next)
    else if (session.clients.length === 0) this.#forgetLeftSessions()
  }

  /** Takes a request that has waited. */
  #retry(request: ClientRequest): void {
    void this.receive(request).then((wasRead) => wasRead || refuse(request))
  }

  #receiveCall(call: Message): Promise<void> | undefined {
    if (ruleOf(call).toMcpHost && isRequest(call)) return this.#askMcpHost(call)
    const named = sessionOf(call)
    if (named === undefined) return this.#receiveOther(call)
    this.#subagents.observe(call)
    const sessionId = this.#carrierOf(named)
    const update = updateIn(call)
    const session = this.#sessionFor(sessionId)
    // The agent may speak of a session before any client does.
    if (!session.state && this.#clients.size === 1)
      for (const client of this.#clients) session.include(client)
    const bringsHistory = session.isOpening || session.isBeingJoined
    if (isRequest(call)) {
      this.questions.add(call, sessionId)
      this.questions.ask(session.members, sessionId)
    } else if (update && (this.#areLive || bringsHistory)) {
      session.note(update, named === sessionId ? undefined : named)
    }
    const wasSent = isRequest(call) ? this.questions.wasAsked(call) : session.tell(call)
    if (wasSent) return this.#pauses.after(session.members, sessionId, this.#clients)
    // Clients that join the session later get it then.
    const isAwaited = session.state || bringsHistory || this.#requests.mayCreateSession
    const isForLater = session.members.length === 0 && isAwaited
    if (!isForLater) this.#drop(call, session)
    return undefined
  }

  /** The session whose clients get the traffic of this one: its own if it has any, or else a subagent's top-level session. */
  #carrierOf(sessionId: string): string {
    const root = this.#subagents.rootOf(sessionId)
    return root === sessionId || this.#clientsIn(sessionId).length > 0 ? sessionId : root
  }

  /** Uses the connection's stream: an agent may list tools during `session/new`, before the client can open the session's. */
  #askMcpHost(call: Message): undefined {
    const inSession = this.#clientsIn(this.#carrierOf(sessionOf(call) ?? ''))
    const host = this.#mcpHosts.choose(call, [...inSession, ...this.#clients])
    this.questions.add(call, undefined, host)
    if (host) this.questions.ask([host], undefined)
    if (!this.questions.wasAsked(call)) this.#drop(call)
  }

  /** A notification or a question about no session. */
  #receiveOther(call: Message): Promise<void> | undefined {
    const params = (call.params ?? {}) as { requestId?: unknown }
    if (call.method === '$/cancel_request' && this.questions.find(params.requestId)) {
      this.questions.cancel(params.requestId)
      return undefined
    }
    if (!isRequest(call)) {
      for (const client of this.#clients) client.send(call, undefined)
      return this.#pauses.after([...this.#clients], undefined, this.#clients)
    }
    // Some questions are about a request, and only the client that has sent it knows what to answer.
    const request = this.#requests.find(params.requestId)
    const question = request ? { ...call, params: { ...params, requestId: request.message.id } } : call
    this.questions.add(question, undefined, request?.client)
    this.questions.ask([...this.#clients], undefined)
    if (!this.questions.wasAsked(question)) this.#drop(question)
    return undefined
  }

  /** No client can get it. */
  #drop(call: Message, session?: LiveSession): void {
    this.#host.report('message_dropped', session?.id)
    if (isRequest(call)) this.questions.cancel(call.id)
    // The agent may report a turn in a session that no client will see.
    if (session && !session.state) this.#endSession(session.id)
  }

  // Sessions

  #sessionFor(sessionId: string): LiveSession {
    let session = this.#sessions.get(sessionId)
    if (!session) {
      this.#forgetLeftSessions()
      session = new LiveSession(sessionId, this.#host.transcripts)
      this.#sessions.set(sessionId, session)
    }
    return session
  }

  #clientsIn(sessionId: string | undefined): ClientConnection[] {
    return sessionId === undefined ? [...this.#clients] : (this.#sessions.get(sessionId)?.clients ?? [])
  }

  /** Ends a session to which no client will come back, and cancels its turn. */
  #abandon(sessionId: string): void {
    if (this.#turns.isRunning(sessionId)) this.#peer.send(notification('session/cancel', { sessionId }))
    this.#endSession(sessionId)
  }

  /** The session is over, and with it its turn and its questions. */
  #endSession(sessionId: string): void {
    this.#turns.end(sessionId)
    this.questions.cancelAll(sessionId)
    const session = this.#sessions.get(sessionId)
    for (const request of session?.removeWaiting() ?? []) refuse(request, 'the session is closed')
    this.#forget(session)
  }

  #forget(session: LiveSession | undefined): void {
    if (session) this.#sessions.delete(session.id)
    session?.close()
  }

  /** Without a client, a turn, or a request that waits for the agent to open the session. */
  #isLeft({ id, clients, isOpening }: LiveSession): boolean {
    return clients.length === 0 && !isOpening && !this.#turns.isRunning(id)
  }

  #forgetLeftSessions(): void {
    const left = [...this.#sessions.values()].filter((session) => this.#isLeft(session))
    // Counted separately, so that requests for unknown sessions never evict live ones.
    for (const group of [left.filter(({ state }) => state), left.filter(({ state }) => !state)]) {
      for (const session of group.slice(0, -MAX_LEFT_SESSIONS)) this.#forget(session)
    }
  }
}

/** An update that the agent does not send itself. */
function tellOthers(session: LiveSession, client: ClientConnection | undefined, update: Update): void {
  if (session.state) session.note(update)
  session.tell(updateOf(session.id, update), client)
}

function turnState(sessionId: string, isRunning: boolean, details?: object): Message {
  return ownNotification('turn', { sessionId, state: isRunning ? 'running' : 'idle', ...details })
}
