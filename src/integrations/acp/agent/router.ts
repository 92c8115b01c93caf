/*
 * Routes messages between an agent and its clients, as protocol.ts says for each method.
 *
 * | Message | Goes to |
 * |---|---|
 * | `session/load`, `session/resume`, `session/prompt` | The session (live-session.ts), which may forward it |
 * | `session/close` | The agent, if no other client is in the session |
 * | Any other call of a client | The agent |
 * | A response of the agent | The client that sent the request |
 * | A notification of the agent | The clients in its session, or all clients |
 * | A request of the agent, and the responses to it | See agent-requests.ts |
 */

import {
  cancelledResponse,
  type Fields,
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
import { ruleOf } from '../protocol.ts'
import { Subagents } from '../subagents.ts'
import { termsIn, withTerms } from '../terms.ts'
import { negotiatedVersion } from '../versions.ts'
import { LOGGED_OUT } from '../wire.ts'
import { AgentRequests } from './agent-requests.ts'
import { Backpressure } from './backpressure.ts'
import type { ClientConnection } from './client-connection.ts'
import { ClientRequest, SESSION_IN_USE } from './client-request.ts'
import { ForwardedRequests, type ResponseHandler } from './forwarded-requests.ts'
import { FreezeWatch } from './freeze-watch.ts'
import type { LiveSession } from './live-session.ts'
import { McpHosts } from './mcp-hosts.ts'
import type { AgentPeer } from './peer.ts'
import { Sessions } from './sessions.ts'
import type { AgentSettings } from './settings.ts'
import type { TranscriptBudget } from './transcript.ts'

/** The agent, as its router sees it. */
interface RouterHost {
  readonly settings: AgentSettings
  readonly budget: TranscriptBudget
  readonly peer: AgentPeer
  readonly clients: ReadonlySet<ClientConnection>
  /** Empty until the agent has responded to `initialize`. */
  initializeResult(): Fields
  /** Work continues without clients, because their owner can return. */
  outlivesClients(): boolean
  /** Takes a session from the owner's other agents. False if one of them still needs it. */
  claim(sessionId: string): boolean
  report(type: 'message_dropped' | 'permission_timeout' | 'open_timeout', sessionId?: string): void
  onFrozen(): void
}

/** The prefix of the IDs of the bridge's own requests. */
const OWN_ID = 'resumable-bus bridge '

export class Router {
  readonly agentRequests: AgentRequests
  readonly sessions: Sessions
  readonly #host: RouterHost
  readonly #forwarded: ForwardedRequests
  readonly #backpressure = new Backpressure()
  readonly #subagents = new Subagents()
  readonly #mcpHosts: McpHosts
  readonly #freezeWatch: FreezeWatch
  /** The last notification of each method that is a current value. */
  readonly #currentValues = new Map<unknown, Message>()
  #ownRequestCount = 0

  constructor(host: RouterHost) {
    const { settings, peer } = host
    this.#host = host
    this.#mcpHosts = new McpHosts(settings.limits.maxIdLength)
    this.agentRequests = new AgentRequests({
      permissionTimeoutMs: settings.permissionTimeoutMs,
      respond: (response) => peer.send(response),
      clientsIn: (sessionId) => this.#clientsIn(sessionId),
      onTimeout: (sessionId) => host.report('permission_timeout', sessionId),
    })
    this.#freezeWatch = new FreezeWatch({
      timeoutMs: settings.cancelTimeoutMs,
      isBlocked: () => peer.isPaused || this.agentRequests.size > 0,
      ping: () => this.#sendOwnRequest(`${OWN_METHODS}ping`, {}),
      onFrozen: () => host.onFrozen(),
    })
    this.#forwarded = new ForwardedRequests({
      openTimeoutMs: settings.openTimeoutMs,
      isBlocked: (sessionId) => peer.isPaused || this.#waitsForClient(sessionId),
      onTimeout: (requestId, request) => {
        host.report('open_timeout', sessionOf(request))
        // A late close still does what the client wanted.
        if (ruleOf(request).effect !== 'end') peer.send(notification('$/cancel_request', { requestId }))
        this.#freezeWatch.probe()
      },
      requestsHistory: (request) =>
        negotiatedVersion(host.initializeResult()).historyRequestedBy(request) !== 'none',
      onLateReplayEnd: (sessionId) => this.sessions.get(sessionId)?.lateReplayEnded(),
      onLateClose: (sessionId) => this.sessions.closedLate(sessionId),
    })
    this.sessions = new Sessions({
      get initializeResult() {
        return host.initializeResult()
      },
      get version() {
        return negotiatedVersion(host.initializeResult())
      },
      get outlivesClients() {
        return host.outlivesClients()
      },
      budget: host.budget,
      agentRequests: this.agentRequests,
      maxQueuedPrompts: settings.limits.maxPendingRequests,
      forward: (request, onResponse) => this.#forward(request, onResponse),
      mayReplayLate: (sessionId) => this.#forwarded.mayReplayLate(sessionId),
      claim: (sessionId) => host.claim(sessionId),
      isOpen: (client) => host.clients.has(client),
      notify: (message) => peer.send(message),
      request: (method, params) => this.#sendOwnRequest(method, params),
    })
  }

  /** The agent is gone, so every request of a client fails. */
  failAll(): void {
    this.#freezeWatch.stop()
    this.#forwarded.failAll()
    this.sessions.failQueued()
  }

  // From clients

  /** To be called with each new client. */
  sendCurrentValues(client: ClientConnection): void {
    for (const message of this.#currentValues.values()) client.send(message, undefined)
  }

  /**
   * Takes any message but `initialize`. The response to a request is sent on the stream of `streamId`. Resolves with false if the
   * agent should read the message but never will.
   */
  async receiveFromClient(
    client: ClientConnection,
    message: Message,
    streamId: string | undefined,
  ): Promise<boolean> {
    if (isResponse(message)) return this.#receiveClientResponse(client, message)
    this.#mcpHosts.observe(client, message)
    const sessionId = sessionOf(message)
    const session = this.sessions.get(sessionId)
    const terms = message.method === 'session/cancel' && termsIn(message.params)
    if (terms) {
      if (!session?.hasNewerWork(client, terms)) {
        return this.receiveFromClient(
          client,
          { ...message, params: withTerms(message.params, undefined) },
          streamId,
        )
      }
      client.send(ownNotification('cancel_dropped', { sessionId }), sessionId)
      return true
    }
    if (message.method === 'session/cancel') session?.cancelQueued(({ isPrompt }) => isPrompt)
    if (!isRequest(message)) {
      if (message.method === '$/cancel_request') return this.#cancelRequest(client, message)
      this.#watchCancellation(message)
      return this.#host.peer.deliver(message)
    }
    const request = new ClientRequest(client, message, streamId)
    if (sessionId !== undefined && ruleOf(message).effect === 'open') {
      return this.sessions.getOrCreate(sessionId).open(request)
    }
    if (sessionId !== undefined && request.isPrompt) {
      if (!this.sessions.hasMoved(sessionId)) return this.sessions.getOrCreate(sessionId).prompt(request)
      request.fail('session_in_use', SESSION_IN_USE)
      return true
    }
    if (message.method === 'session/close' && session?.participants.all.some((other) => other !== client)) {
      this.sessions.closeFor(request, session)
      return true
    }
    this.#watchCancellation(message)
    return this.#forward(request, (response) => this.#respond(request, response))
  }

  async #receiveClientResponse(client: ClientConnection, response: Message): Promise<boolean> {
    const request = this.agentRequests.find(response.id)
    if (!this.agentRequests.settle(client, response)) return true
    this.#progressed(this.sessions.get(request?.sessionId))
    return this.#host.peer.deliver(response)
  }

  async #forward(request: ClientRequest, onResponse: ResponseHandler): Promise<boolean> {
    const message = this.#forwarded.add(request, onResponse)
    const wasRead = await this.#host.peer.deliver(message)
    if (!wasRead) this.#forwarded.remove(message.id)
    return wasRead
  }

  #sendOwnRequest(method: string, params: object): void {
    this.#host.peer.send({ jsonrpc: '2.0', id: `${OWN_ID}${++this.#ownRequestCount}`, method, params })
  }

  #watchCancellation(message: Message): void {
    const sessionId = sessionOf(message)
    const session = this.sessions.get(sessionId)
    if (!session || !ruleOf(message).cancelsTurn) return
    const isSameWork = session.turns.watchRunning()
    const isRunning = () => this.sessions.get(sessionId) === session && isSameWork()
    this.#freezeWatch.cancelled(`turn ${sessionId}`, isRunning)
  }

  /** The request may be queued, or be with the agent under another ID. */
  async #cancelRequest(client: ClientConnection, message: Message): Promise<boolean> {
    const params = fieldsOf(message.params)
    const isCanceled = (request: ClientRequest) =>
      request.client === client && keyOf(request.message.id) === keyOf(params.requestId)
    for (const session of this.sessions.all) {
      for (const request of session.dequeue(isCanceled)) request.respond(cancelledResponse(request.message))
    }
    const requestId = this.#forwarded.agentIdOf(client, params.requestId)
    if (requestId === undefined) return true
    this.#freezeWatch.cancelled(
      `request ${keyOf(requestId)}`,
      () => this.#forwarded.find(requestId) !== undefined,
    )
    return this.#host.peer.deliver({ ...message, params: { ...params, requestId } })
  }

  // From the agent

  /** Returns a promise if the agent has to wait for its clients. */
  receiveFromAgent(message: Message): Promise<void> | undefined {
    const pause = isResponse(message) ? this.#receiveResponse(message) : this.#receiveCall(message)
    this.#freezeWatch.restart()
    return pause
  }

  #receiveResponse(response: Message): undefined {
    const { id } = response
    const session = this.sessions.get(sessionOf(this.#forwarded.find(id)?.message ?? {}))
    if (this.#forwarded.settle(response)) {
      if (session?.participants.all.length === 0) this.sessions.forgetUnused()
    } else if (id === null) {
      // The agent could not parse a message.
      for (const client of this.#host.clients) client.respond(response, undefined)
    } else if (typeof id !== 'string' || !id.startsWith(OWN_ID)) this.#host.report('message_dropped')
  }

  /** Passes a response on, and applies what it means for the sessions and the other clients. */
  #respond(request: ClientRequest, response: Message): void {
    const { client, message } = request
    const wasSent = request.respond(response)
    if (!('result' in response)) return
    const named = sessionOf(message)
    const created = sessionInResult(response)
    // A result may also repeat the session of its request.
    if (wasSent && created !== undefined && created !== named) {
      this.sessions.getOrCreate(created).created(request, response.result)
    }
    const { effect } = ruleOf(message)
    if (effect === 'logout') {
      const others = [...this.#host.clients].filter((other) => other !== client)
      for (const other of others) other.send(ownNotification(LOGGED_OUT, {}), undefined)
    }
    const session = this.sessions.get(named)
    if (!session) return
    if (message.method === 'session/close') {
      // These clients have joined since the request was forwarded.
      const others = session.participants.all.filter((other) => other !== client)
      for (const other of others) session.history.requireResync(other, 'session_closed')
    }
    if (effect === 'end') this.sessions.end(session)
    else session.succeeded(request, response.result)
  }

  #receiveCall(call: Message): Promise<void> | undefined {
    if (ruleOf(call).recipient === 'mcp-host' && isRequest(call)) return this.#sendToMcpHost(call)
    const named = sessionOf(call)
    if (named === undefined) return this.#receiveCallWithoutSession(call)
    const { clients } = this.#host
    this.#subagents.observe(call)
    const session = this.sessions.getOrCreate(this.#carrierOf(named))
    const { id, participants } = session
    this.#progressed(session)
    // The agent may mention a session before any client does.
    if (!session.isLive && clients.size === 1) for (const client of clients) participants.add(client)
    const wasSent = isRequest(call)
      ? this.#sendRequest(call, session)
      : session.notify(call, named === id ? undefined : named)
    if (wasSent) return this.#backpressure.waitFor(participants.live, id, clients)
    const mayGetClients = isKnown(session) || this.#forwarded.mayCreateSession
    if (participants.live.size > 0 || !mayGetClients) this.#drop(call, session)
    return undefined
  }

  #sendRequest(request: Message, session: LiveSession): boolean {
    this.agentRequests.add(request, session.id)
    session.deliverAgentRequests()
    return this.agentRequests.wasDelivered(request)
  }

  /** The session whose clients get the traffic of this one: its own if it has any, or else a subagent's top-level session. */
  #carrierOf(sessionId: string): string {
    const root = this.#subagents.rootOf(sessionId)
    return root === sessionId || this.#clientsIn(sessionId).length > 0 ? sessionId : root
  }

  /** Uses the connection's stream: an agent may list tools during `session/new`, before the client can open the session's. */
  #sendToMcpHost(request: Message): undefined {
    const inSession = this.#clientsIn(this.#carrierOf(sessionOf(request) ?? ''))
    const host = this.#mcpHosts.choose(request, [...inSession, ...this.#host.clients])
    this.agentRequests.add(request, undefined, host)
    if (host) this.agentRequests.deliver([host], undefined)
    if (!this.agentRequests.wasDelivered(request)) this.#drop(request)
  }

  #receiveCallWithoutSession(call: Message): Promise<void> | undefined {
    const { clients } = this.#host
    const params = fieldsOf(call.params)
    if (call.method === '$/cancel_request' && this.agentRequests.find(params.requestId)) {
      this.agentRequests.cancel(params.requestId)
      return undefined
    }
    if (!isRequest(call)) {
      if (ruleOf(call).isCurrentValue) this.#currentValues.set(call.method, call)
      for (const client of clients) client.send(call, undefined)
      return this.#backpressure.waitFor(clients, undefined, clients)
    }
    // A request about a client's request goes to that client, under the ID that it knows.
    const cause = this.#forwarded.find(params.requestId)
    const request = cause ? { ...call, params: { ...params, requestId: cause.message.id } } : call
    this.agentRequests.add(request, undefined, cause?.client)
    this.agentRequests.deliver(clients, undefined)
    if (!this.agentRequests.wasDelivered(request)) this.#drop(request)
    return undefined
  }

  /** No client can receive the call. */
  #drop(call: Message, session?: LiveSession): void {
    this.#host.report('message_dropped', session?.id)
    if (isRequest(call)) this.agentRequests.cancel(call.id)
    // Otherwise a session that no client will see could keep the agent busy.
    if (session && !isKnown(session)) this.sessions.end(session)
  }

  // Deadlines. A session that the agent mentions but no client has opened may be the one that it is creating.

  #progressed(session: LiveSession | undefined): void {
    this.#forwarded.progressed(session?.id, session !== undefined && !isKnown(session))
  }

  #waitsForClient(sessionId: string | undefined): boolean {
    const unknown = this.sessions.all.filter((session) => !isKnown(session)).map(({ id }) => id)
    return [sessionId, undefined, ...unknown].some((id) => this.agentRequests.blockedIn(id).length > 0)
  }

  #clientsIn(sessionId: string | undefined): ClientConnection[] {
    return sessionId === undefined
      ? [...this.#host.clients]
      : (this.sessions.get(sessionId)?.participants.all ?? [])
  }
}

function isKnown({ isLive, isOpening }: LiveSession): boolean {
  return isLive || isOpening
}
