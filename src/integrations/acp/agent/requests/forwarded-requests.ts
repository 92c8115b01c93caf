/* The requests that an agent has not responded to: their IDs, and the deadline of those that open or end a session. */

import { evictOldest } from '../../../../util/evict-oldest.ts'
import { Watchdog } from '../../../../util/watchdog.ts'
import { errorResponse, keyOf, type Message, sessionOf } from '../../messages.ts'
import { ruleOf } from '../../protocol.ts'
import type { AgentScope } from '../agent-scope.ts'
import type { ClientConnection } from '../client-connection.ts'
import { AGENT_GONE, type ClientRequest, SESSION_CLOSED } from './client-request.ts'

/** The first ID that the bridge assigns. Clients count from 0, or use strings. */
const FIRST_ASSIGNED_ID = 1_000_000_000

/** How many timed-out requests are remembered in case their response still arrives. */
const MAX_TIMED_OUT = 256

interface ForwardedRequestsHost {
  /** The agent may be waiting for a client, so its silence about the session proves nothing. */
  isBlocked(sessionId: string | undefined): boolean
  /** The request has failed with `open_timeout`, but the agent is still working on it. */
  onTimeout(agentId: unknown, request: Message): void
  /** The agent has responded to a request for the session's history after its timeout. */
  onLateReplayEnd(sessionId: string): void
  /** A request has succeeded. `client` is undefined if it had timed out. */
  onSuccess(request: Message, response: Message, client: ClientConnection | undefined): void
}

export type ResponseHandler = (response: Message) => void

interface Forwarded {
  readonly request: ClientRequest
  /** The ID under which the agent knows the request. */
  readonly agentId: unknown
  readonly onResponse: ResponseHandler
}

interface TimedOut {
  /** The session whose history the request asked for. */
  readonly replays: string | undefined
  /** Only its method and session, since the other parameters may be large. */
  readonly request: Message
}

/** Two clients may use the same IDs, so the agent gets new ones. Only the first client keeps its own. */
export class ForwardedRequests {
  readonly #agent: AgentScope
  readonly #host: ForwardedRequestsHost
  readonly #pending = new Map<string, Forwarded>()
  readonly #deadlines = new Map<Forwarded, Watchdog>()
  readonly #timedOut = new Map<string, TimedOut>()
  #firstClient: ClientConnection | undefined
  #nextId = FIRST_ASSIGNED_ID

  constructor(agent: AgentScope, host: ForwardedRequestsHost) {
    this.#agent = agent
    this.#host = host
  }

  /** The agent may send updates about a new session before its response. */
  get mayCreateSession(): boolean {
    return [...this.#deadlines.keys()].some(({ request }) => ruleOf(request.message).effect === 'create')
  }

  mayReplayLate(sessionId: string): boolean {
    return (
      this.#timedOut.size > 0 && [...this.#timedOut.values()].some(({ replays }) => replays === sessionId)
    )
  }

  get senders(): ClientConnection[] {
    return Array.from(this.#pending.values(), ({ request }) => request.client)
  }

  isForking(sessionId: string): boolean {
    return [...this.#deadlines.keys()].some(
      ({ request: { message } }) => message.method === 'session/fork' && sessionOf(message) === sessionId,
    )
  }

  /** Resolves with whether the agent has read the request. If not, `onResponse` is never called. */
  async send(request: ClientRequest, onResponse: ResponseHandler): Promise<boolean> {
    const message = this.#add(request, onResponse)
    const wasRead = await this.#agent.peer.deliver(message)
    if (!wasRead) this.#remove(message.id)
    else if (request.isPrompt) request.dropContent()
    return wasRead
  }

  /** Returns the message for the agent. */
  #add(request: ClientRequest, onResponse: ResponseHandler): Message {
    const { client, message } = request
    this.#firstClient ??= client
    let agentId = client === this.#firstClient ? message.id : this.#nextId++
    while (this.#pending.has(keyOf(agentId)) || this.#timedOut.has(keyOf(agentId))) agentId = this.#nextId++
    const forwarded = { request, agentId, onResponse }
    this.#pending.set(keyOf(agentId), forwarded)
    const { effect } = ruleOf(message)
    if (effect === 'create' || effect === 'open' || effect === 'end') this.#startDeadline(forwarded)
    return { ...message, id: agentId }
  }

  find(agentId: unknown): ClientRequest | undefined {
    return this.#pending.get(keyOf(agentId))?.request
  }

  /** The ID under which the agent knows the request that the client sent with `id`. */
  agentIdOf(client: ClientConnection, id: unknown): unknown {
    for (const { request, agentId } of this.#pending.values()) {
      if (request.client === client && keyOf(request.message.id) === keyOf(id)) return agentId
    }
    return undefined
  }

  /** Passes a response to the handler of its request. False if it belongs to none. */
  settle(response: Message): boolean {
    const key = keyOf(response.id)
    const forwarded = this.#pending.get(key)
    if (forwarded) {
      this.#remove(response.id)
      forwarded.onResponse(response)
      const { message, client } = forwarded.request
      if ('result' in response) this.#host.onSuccess(message, response, client)
      return true
    }
    const { replays, request } = this.#timedOut.get(key) ?? {}
    if (replays !== undefined) this.#host.onLateReplayEnd(replays)
    if (request && 'result' in response) this.#host.onSuccess(request, response, undefined)
    return this.#timedOut.delete(key)
  }

  #remove(agentId: unknown): void {
    const forwarded = this.#pending.get(keyOf(agentId))
    if (!forwarded) return
    this.#pending.delete(keyOf(agentId))
    this.#deadlines.get(forwarded)?.stop()
    this.#deadlines.delete(forwarded)
  }

  /** Fails a prompt of a closed session, unless the agent has responded. */
  abandon(prompt: ClientRequest): void {
    const forwarded = [...this.#pending.values()].find(({ request }) => request === prompt)
    if (!forwarded) return
    this.#stopWaiting(forwarded)
    prompt.fail('gone', SESSION_CLOSED)
  }

  /** The agent is gone. */
  failAll(): void {
    for (const { request, agentId } of [...this.#pending.values()]) {
      this.#remove(agentId)
      request.fail('agent_gone', AGENT_GONE)
    }
  }

  /** Restarts the deadlines of the requests about a session, or all deadlines. With `mayBeNew`, also those that create one. */
  progressed(sessionId: string | undefined, mayBeNew: boolean): void {
    for (const [{ request }, deadline] of this.#deadlines) {
      const isAbout = sessionId === undefined || sessionOf(request.message) === sessionId
      if (isAbout || (mayBeNew && ruleOf(request.message).effect === 'create')) deadline.expectProgress()
    }
  }

  #startDeadline(forwarded: Forwarded): void {
    const deadline: Watchdog = new Watchdog(this.#agent.settings.openTimeoutMs, () => {
      if (this.#host.isBlocked(sessionOf(forwarded.request.message))) deadline.expectProgress()
      else this.#timeOut(forwarded)
    })
    this.#deadlines.set(forwarded, deadline)
    deadline.expectProgress()
  }

  #stopWaiting({ request: { message }, agentId }: Forwarded): void {
    const sessionId = sessionOf(message)
    this.#remove(agentId)
    const { effect } = ruleOf(message)
    this.#timedOut.set(keyOf(agentId), {
      replays:
        effect === 'open' && this.#agent.version.historyRequestedBy(message) !== 'none'
          ? sessionId
          : undefined,
      request: { method: message.method, params: { sessionId } },
    })
    evictOldest(this.#timedOut, MAX_TIMED_OUT)
  }

  #timeOut(forwarded: Forwarded): void {
    const { request, agentId, onResponse } = forwarded
    const { effect } = ruleOf(request.message)
    this.#stopWaiting(forwarded)
    this.#host.onTimeout(agentId, request.message)
    const reason = `the agent did not ${effect === 'end' ? 'close' : 'open'} the session in time`
    onResponse(errorResponse(agentId, reason, { code: 'open_timeout' }))
  }
}
