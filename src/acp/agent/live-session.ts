/*
 * One session of an agent, shared by all of its owner's clients: a reloaded page, a second tab and a second device join the session
 * that is running.
 *
 * A session is *live* from the agent's response that creates or opens it until it is closed. Clients then open it from the bridge's
 * transcript, because agents omit the text of a running turn from their replay, or respond only after the turn. While there is no
 * work, the agent is still asked for what only it can do: supply a missing history, or apply other settings.
 *
 * Whoever replays, a client that opens the session receives, in this order: `_resumable_bus/history` and the history, if it asked for
 * them; the current values; the state of the turn; the agent's pending requests; and the response.
 */

import { cancelledResponse, type Fields, fieldsOf, type Message, RPC_INVALID_PARAMS } from '../messages.ts'
import { ruleOf, updateIn, updateNotification } from '../protocol.ts'
import { updateRuleOf } from '../updates.ts'
import type { ProtocolVersion, RequestedHistory } from '../versions.ts'
import type { AgentRequests } from './agent-requests.ts'
import type { ClientConnection } from './client-connection.ts'
import { AGENT_GONE, type ClientRequest } from './client-request.ts'
import type { ResponseHandler } from './forwarded-requests.ts'
import { SessionHistory } from './history.ts'
import { Participants } from './participants.ts'
import { SessionSettings } from './session-settings.ts'
import type { TranscriptBudget } from './transcript.ts'
import { createTurns, type Turns } from './turns.ts'

/** The agent, as its sessions see it. */
export interface SessionHost {
  readonly version: ProtocolVersion
  readonly initializeResult: Fields
  readonly budget: TranscriptBudget
  readonly agentRequests: AgentRequests
  readonly maxQueuedPrompts: number
  /** Resolves with whether the agent has read the request. If not, `onResponse` is never called. */
  forward(request: ClientRequest, onResponse: ResponseHandler): Promise<boolean>
  /** Takes the session from the owner's other agents. False if one of them still needs it. */
  claim(sessionId: string): boolean
  /** The client's connection has not ended. */
  isOpen(client: ClientConnection): boolean
}

/** A `session/load` or `session/resume` that is with the agent. */
interface Opening {
  readonly request: ClientRequest
  readonly history: RequestedHistory
  /** The client was in the session before, so it has a view to keep if the agent fails. */
  readonly hadView: boolean
  /** The client was told that the replay begins. */
  isAnnounced: boolean
}

export const SESSION_IN_USE = 'the session is in use by another agent: close it there first'
const SESSION_CLOSED = 'the session is closed'

export class LiveSession {
  readonly id: string
  readonly participants: Participants
  readonly history: SessionHistory
  readonly turns: Turns
  /** A client closed the session while all others were disconnected. It ends unless one of them returns. */
  isClosing = false
  readonly #host: SessionHost
  readonly #settings = new SessionSettings()
  /** The result for clients that open the session, with the current modes and options. Undefined unless the session is live. */
  #result: Fields | undefined
  #opening: Opening | undefined
  /** Prompts and requests to open the session that wait for the end of an opening or a turn. */
  #queue: ClientRequest[] = []
  /** Queued requests that have already waited for an opening that timed out. */
  readonly #sawTimeout = new WeakSet<ClientRequest>()
  #wasBusy = false

  constructor(id: string, host: SessionHost) {
    this.id = id
    this.#host = host
    this.participants = new Participants(id)
    this.history = new SessionHistory(id, host.version, host.budget, this.participants)
    this.turns = createTurns(host.version, {
      id,
      broadcast: (message, except) => this.participants.broadcast(message, except),
      announce: (update, except) => this.#announce(update, except),
    })
  }

  get isLive(): boolean {
    return this.#result !== undefined
  }

  get isOpening(): boolean {
    return this.#opening !== undefined
  }

  /** It has unfinished work, even if that is waiting for a user. */
  get isBusy(): boolean {
    return this.turns.isRunning || this.turns.hasBackgroundWork
  }

  /** It has work that continues without a user. */
  get isWorking(): boolean {
    const { isRunning, requiresAction, hasBackgroundWork } = this.turns
    return (
      hasBackgroundWork || (isRunning && !requiresAction && !this.#host.agentRequests.hasAnyAbout(this.id))
    )
  }

  // Opening

  /** The agent has responded to `session/new` or `session/fork`. */
  created({ client, message }: ClientRequest, result: unknown): void {
    this.#becomeLive(message, result)
    if (!this.participants.has(client)) this.history.sendEarlyUpdates(client)
    // A fork starts with the history of another session.
    if (message.method !== 'session/new') this.history.dropTranscript()
    this.participants.add(client)
    this.deliverAgentRequests()
  }

  /** Takes a `session/load` or `session/resume`. Resolves with false if the agent should read it but never will. */
  async open(request: ClientRequest): Promise<boolean> {
    this.isClosing = false
    const history = this.#host.version.historyRequestedBy(request.message)
    if (this.#opening) this.#queue.push(request)
    else if (!this.isLive && !this.#host.claim(this.id)) request.fail('session_in_use', SESSION_IN_USE)
    else if (!this.isLive || this.#needsAgent(request, history)) return this.#openInAgent(request, history)
    else if (history === 'custom')
      request.fail('invalid_argument', 'unsupported replayFrom', RPC_INVALID_PARAMS)
    else this.#openFromTranscript(request, history)
    return true
  }

  #needsAgent({ client, message }: ClientRequest, history: RequestedHistory): boolean {
    if (this.isBusy || !this.#agentSupports(message.method)) return false
    if (history === 'custom' || (history === 'all' && !this.history.isComplete)) return true
    // A second tab does not replace the settings of one that is connected.
    const isAlone = this.participants.all.every((other) => other === client || !other.isAttached)
    return isAlone && this.#settings.differFrom(message.params)
  }

  #agentSupports(method: unknown): boolean {
    const { version, initializeResult } = this.#host
    return (
      (method === 'session/load' || method === 'session/resume') && version.supports(method, initializeResult)
    )
  }

  #openFromTranscript(request: ClientRequest, history: RequestedHistory): void {
    const { client } = request
    if (history === 'all') {
      this.history.announceReplay(client)
      void this.history.replayTo(client)
    } else this.participants.add(client)
    this.#finishOpening(request, history, true)
  }

  #openInAgent(request: ClientRequest, history: RequestedHistory): Promise<boolean> {
    const { client } = request
    const opening = {
      request,
      history,
      hadView: this.participants.has(client),
      isAnnounced: history !== 'all',
    }
    this.#opening = opening
    if (!this.isLive) {
      this.history.reset()
      this.history.dropTranscript()
    }
    if (history !== 'none') {
      this.history.startAgentReplay()
      this.participants.suspendAllBut(client)
    }
    if (history === 'all') void this.history.replayTo(client)
    else this.participants.add(client)
    // The agent may need a response from this client before it can send its own.
    this.participants.afterReplay(client, () => {
      if (this.#opening) this.deliverAgentRequests()
    })
    return this.#host.forward(request, (response) => this.#agentResponded(opening, response))
  }

  #agentResponded(opening: Opening, response: Message): void {
    const { request, history } = opening
    // The session was closed meanwhile.
    if (this.#opening !== opening) {
      request.respond(response)
      return
    }
    if ('result' in response) this.#announceReplay(opening)
    this.#opening = undefined
    this.history.endAgentReplay('result' in response && history === 'all')
    if ('result' in response) {
      this.#becomeLive(request.message, response.result)
      this.#finishOpening(request, history, false, response)
    } else this.#agentFailed(opening, response)
    for (const client of this.participants.resumeSuspended()) {
      this.history.sendCurrentValues(client)
      // The agent began to work during its replay, and its first updates cannot be told from history.
      if (this.isBusy) this.history.requireResync(client, 'history_available')
    }
    this.deliverAgentRequests()
    if (fieldsOf(fieldsOf(response.error).data).code === 'open_timeout') this.#timeOutQueue(response)
    this.#resumeQueue()
  }

  /** A live session continues with what the bridge has, unless the agent has rejected the request's parameters. */
  #agentFailed({ request, history, hadView, isAnnounced }: Opening, response: Message): void {
    const { client } = request
    const viewIsIntact = hadView && (history !== 'all' || !isAnnounced)
    if (!this.isLive || history === 'custom' || fieldsOf(response.error).code === RPC_INVALID_PARAMS) {
      if (this.isLive && viewIsIntact) this.participants.endReplay(client)
      else this.participants.remove(client)
      // A new session may get the ID of one that failed to load.
      if (!this.isLive) this.history.reset()
      request.respond(response)
    } else if (!this.participants.has(client)) request.respond(response)
    else if (viewIsIntact && history === 'all' && !this.history.isComplete) {
      this.participants.endReplay(client)
      this.history.announceTruncation(client)
      this.#finishOpening(request, history, false)
    } else this.#openFromTranscript(request, history)
  }

  #announceReplay(opening: Opening): void {
    if (!opening.isAnnounced) this.history.announceReplay(opening.request.client)
    opening.isAnnounced = true
  }

  #becomeLive({ params }: Message, result: unknown): void {
    const { sessionId: _, ...fields } = fieldsOf(result)
    this.#result = fields
    this.#settings.apply(params)
  }

  /** Sends everything that follows the history. Without a response of the agent, the result is the current one. */
  #finishOpening(
    request: ClientRequest,
    history: RequestedHistory,
    isFromTranscript: boolean,
    response?: Message,
  ): void {
    const { client } = request
    const promptIds = this.#takeOverPrompts(client)
    const respond = () => (response ? request.respond(response) : request.succeed(this.#result))
    const respondsFirst = request.precedesSessionStream
    if (respondsFirst) respond()
    this.participants.afterReplay(client, () => {
      if (!this.participants.has(client)) {
        if (!respondsFirst) request.fail('closed', SESSION_CLOSED)
        return
      }
      if (history === 'none') this.history.sendActiveEntities(client)
      else this.history.sendReplayEnd(client)
      this.history.sendCurrentValues(client)
      for (const message of this.turns.snapshot(promptIds, isFromTranscript)) client.send(message, this.id)
      this.deliverAgentRequests()
      if (!respondsFirst) respond()
    })
  }

  /** Directs the responses to a client's prompts to this connection, whichever one sent them. Returns their IDs. */
  #takeOverPrompts(client: ClientConnection): unknown[] {
    const { clientName } = client
    const prompts = [...this.turns.prompts, ...this.#queue].filter(
      ({ isPrompt, client: sender }) =>
        isPrompt && (sender === client || (clientName !== undefined && sender.clientName === clientName)),
    )
    for (const prompt of prompts) {
      this.turns.reset(prompt.client)
      prompt.client = client
      prompt.predatesView = true
    }
    return prompts.map(({ message }) => message.id)
  }

  // Prompts

  /** Resolves with false if the agent should read the prompt but never will. */
  async prompt(request: ClientRequest): Promise<boolean> {
    this.isClosing = false
    this.participants.add(request.client)
    if (!this.#opening && !this.turns.mustQueue(request.client)) return this.#startTurn(request)
    // Queued prompts outlive their connections, so the limit per connection does not bound them.
    if (this.#queue.length < this.#host.maxQueuedPrompts) this.#queue.push(request)
    else request.fail('too_many_requests', 'too many requests')
    return true
  }

  #startTurn(request: ClientRequest): Promise<boolean> {
    this.turns.start(request)
    this.#wasBusy = true
    return this.#host.forward(request, (response) => {
      this.participants.afterReplay(request.client, () => request.respond(response))
      this.turns.settle(request, response)
      this.#resumeQueue()
      this.#workChanged()
    })
  }

  #workChanged(): void {
    const hasEnded = this.#wasBusy && !this.isBusy
    this.#wasBusy = this.isBusy
    const canReplay = this.#agentSupports(this.#host.version.historyMethod)
    if (hasEnded && canReplay) this.history.offerWholeHistory()
  }

  // The queue

  /** Removes the matching requests from the queue, and returns them. */
  dequeue(matches: (request: ClientRequest) => boolean = () => true): ClientRequest[] {
    const removed = this.#queue.filter(matches)
    this.#queue = this.#queue.filter((request) => !matches(request))
    return removed
  }

  cancelQueued(matches: (request: ClientRequest) => boolean): void {
    for (const request of this.dequeue(matches)) {
      request.respond(
        request.isPrompt ? this.turns.responseToCanceled(request) : cancelledResponse(request.message),
      )
    }
  }

  #resumeQueue(): void {
    for (const request of this.dequeue()) {
      if (request.isPrompt && (this.#opening || this.turns.mustQueue())) {
        this.#queue.push(request)
        continue
      }
      if (request.isPrompt && this.#host.isOpen(request.client)) this.participants.add(request.client)
      const wasRead = request.isPrompt ? this.#startTurn(request) : this.open(request)
      void wasRead.then((isTrue) => isTrue || request.fail('agent_gone', AGENT_GONE))
    }
  }

  /** A queued request to open the session waits for two timeouts at most, however many others are ahead of it. */
  #timeOutQueue(timeout: Message): void {
    for (const request of this.dequeue((queued) => this.#sawTimeout.has(queued))) request.respond(timeout)
    for (const request of this.#queue) if (!request.isPrompt) this.#sawTimeout.add(request)
  }

  // Messages from the agent

  /** Takes a notification about the session, or about its subagent `childId`. Returns whether a live client can receive it. */
  notify(message: Message, childId: string | undefined): boolean {
    const update = updateIn(message)
    const rule = update && updateRuleOf(update, this.#host.version.updates)
    if (update?.sessionUpdate === 'replay_complete' && this.#host.version.delimitsReplay) return true
    if (!update || !rule || rule.retention === 'live') {
      this.participants.hold(message)
      return this.participants.broadcast(message)
    }
    if (childId === undefined && !this.turns.observe(update)) {
      this.turns.prompter?.send(message, this.id)
      return true
    }
    const opening = this.#opening
    if (opening && rule.retention !== 'current') this.#announceReplay(opening)
    this.history.record({ update, childId }, rule)
    if (rule.retention !== 'current') return this.participants.broadcast(message)
    if (childId === undefined) this.#patchResult(rule.patchResult, update)
    // A client that is opening the session gets the current values after the history.
    const wasSent = this.participants.broadcast(message, opening?.request.client)
    this.#workChanged()
    return wasSent
  }

  /** Sends the agent's pending requests to the live clients that lack them. */
  deliverAgentRequests(): void {
    this.#host.agentRequests.deliver(this.participants.live, this.id)
  }

  /** Tells the other clients what a successful request has changed. */
  succeeded({ client, message }: ClientRequest, result: unknown): void {
    const { announce, patchResult } = ruleOf(message)
    const params = fieldsOf(message.params)
    const update = announce?.(params, fieldsOf(result))
    if (update) this.#announce(update, client)
    this.#patchResult(patchResult, params)
  }

  #announce(update: Fields, except: ClientConnection | undefined): void {
    const rule = updateRuleOf(update, this.#host.version.updates)
    this.history.record({ update, childId: undefined }, rule)
    this.#patchResult(rule.patchResult, update)
    this.participants.broadcast(updateNotification(this.id, update), except)
  }

  #patchResult(patch: ((change: Fields, result: Fields) => Fields) | undefined, change: Fields): void {
    if (patch && this.#result) this.#result = { ...this.#result, ...patch(change, this.#result) }
  }

  /** The agent has replayed the history outside of an opening, so the transcript and every view may have it twice. */
  discardHistory(): void {
    this.history.dropTranscript()
    for (const client of this.participants.all) this.history.requireResync(client, 'history_available')
  }

  /** Releases the history and the clients, and fails the queued requests. */
  close(): void {
    this.#opening = undefined
    for (const request of this.dequeue()) request.fail('closed', SESSION_CLOSED)
    for (const client of this.participants.all) this.participants.remove(client)
    this.history.reset()
  }
}
