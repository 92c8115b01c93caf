/*
 * Handles `session/load` and `session/resume` for one session.
 *
 * A session is *live* from the agent's response that creates or opens it until it is closed. Clients then open it from the bridge's
 * transcript, because agents omit the text of a running turn from their replay, or respond only after the turn. While there is no
 * work, the agent is still asked for what only it can do: supply a missing history, or apply other settings.
 *
 * Whoever replays, the client receives, in this order: `_resumable_bus/history` and the history, if it asked for them; the current
 * values; the state of the turn; the agent's pending requests; and the response.
 */

import {
  errorResponse,
  type Fields,
  fieldsOf,
  type Message,
  RPC_AUTHENTICATION_REQUIRED,
  RPC_INVALID_PARAMS,
  RPC_METHOD_NOT_FOUND,
  RPC_REQUEST_CANCELLED,
  RPC_RESOURCE_NOT_FOUND,
} from '../../messages.ts'
import { modesIn, modeUpdates, withMode } from '../../mode.ts'
import { termsIn } from '../../terms.ts'
import { SUBAGENT } from '../../updates.ts'
import type { RequestedHistory } from '../../versions.ts'
import type { ClientConnection } from '../client-connection.ts'
import type { SessionHistory } from '../history/history.ts'
import type { Participants } from '../history/participants.ts'
import {
  AGENT_GONE,
  type ClientRequest,
  isAutomatic,
  SESSION_CLOSED,
  SESSION_IN_USE,
} from '../requests/client-request.ts'
import type { Claim, SessionHost } from './session-host.ts'
import { SessionSettings } from './session-settings.ts'
import type { Turns } from './turns.ts'

/** The session, as its opener sees it. */
export interface OpenedSession {
  readonly id: string
  readonly participants: Participants
  readonly history: SessionHistory
  readonly turns: Turns
  readonly isBusy: boolean
  /** Directs the responses to a client's prompts to this connection. Returns their IDs. */
  takeOverPrompts(client: ClientConnection): unknown[]
  deliverAgentRequests(): void
  /** The agent has responded to a request to open the session, or that has timed out. */
  openingEnded(response: Message): void
}

/**
 * A client that is too slow for the agent's replay gets a gap and asks again. After so many in a row, it gets the transcript
 * until the next turn ends. Over WebSocket, a gap in any of its sessions counts.
 */
const MAX_REPLAYS_WITH_GAPS = 2

const NOT_STORED = 'the conversation has expired or never existed, and the agent cannot open a stored session'

/** The agent's replays for one client since the last turn. */
interface Replays {
  /** The client's `gapCount` before the last one. */
  readonly gapCount: number
  /** How many in a row before that one were followed by a gap. */
  readonly withGaps: number
}

/** A request that is with the agent. */
interface Opening {
  readonly request: ClientRequest
  readonly history: RequestedHistory
  /** The client was in the session before, so it has a view to keep if the agent fails. */
  readonly hadView: boolean
  /** The client was told that the replay begins, and has cleared its view. */
  isAnnounced: boolean
  /** The subagents that the replay has mentioned. The agent may no longer know all that the bridge does. */
  readonly subagents: Set<unknown>
  /** The subagents whose replay has ended, and `undefined` for the session's own. */
  readonly completed: Set<unknown>
}

export class SessionOpener {
  readonly #session: OpenedSession
  readonly #host: SessionHost
  readonly #settings = new SessionSettings()
  /** The result for clients that open the session, with the current modes and options. Undefined unless the session is live. */
  #result: Fields | undefined
  #opening: Opening | undefined
  #replays = new WeakMap<ClientConnection, Replays>()

  constructor(session: OpenedSession, host: SessionHost) {
    this.#session = session
    this.#host = host
  }

  get isLive(): boolean {
    return this.#result !== undefined
  }

  /** The folder in which the agent last opened the session. */
  get cwd(): unknown {
    return this.#settings.cwd
  }

  /** The client whose request is with the agent, if there is one. */
  get requester(): ClientConnection | undefined {
    return this.#opening?.request.client
  }

  /** The session's work has ended, so the agent can be asked for the history. */
  workEnded(): void {
    this.#replays = new WeakMap()
    if (this.#host.agent.canReplay) this.#session.history.offerWholeHistory()
  }

  /** The agent has created or opened the session. */
  becomeLive({ params }: Message, result: unknown): void {
    const { sessionId: _, ...fields } = fieldsOf(result)
    this.#result = fields
    this.#settings.apply(params, this.#host.agent.version)
  }

  patchResult(patch: ((change: Fields, result: Fields) => Fields) | undefined, change: Fields): void {
    if (!patch || !this.#result) return
    // A list of options repeats those that have not changed.
    const repeated = change.configOptions ? modesIn({ configOptions: this.#result.configOptions }) : []
    const mode = modesIn(change).find((reported) => !repeated.includes(reported))
    this.#result = withMode({ ...this.#result, ...patch(change, this.#result) }, mode)
    if (mode === undefined) return
    // An agent without `modes` may still have reported a mode in an update, which must not contradict the option.
    const modes = this.#result.modes ?? { currentModeId: mode }
    for (const update of modeUpdates({ ...this.#result, modes })) this.#session.history.correctValue(update)
  }

  /** Not to be called while there is a `requester`. Resolves with false if the agent should read the request but never will. */
  async open(request: ClientRequest): Promise<boolean> {
    const history = this.#host.agent.version.historyRequestedBy(request.message)
    if (!this.isLive && termsIn(request.message.params)?.liveOnly) {
      request.fail('session_expired', NOT_STORED, RPC_METHOD_NOT_FOUND)
    } else if (!this.isLive) {
      const claim = this.#host.claim(this.#session.id, isAutomatic(request.message))
      if (claim !== 'refused') return this.#openInAgent(request, history, claim)
      request.respond(inUseResponse(request))
    } else if (this.#needsAgent(request, history)) return this.#openInAgent(request, history, 'granted')
    else if (history !== 'custom') this.#openFromTranscript(request, history)
    else request.fail('invalid_argument', 'unsupported replayFrom', RPC_INVALID_PARAMS)
    return true
  }

  /** To be called before each history update is sent. */
  observeHistory({ sessionUpdate, sessionId }: Fields): void {
    if (sessionUpdate === SUBAGENT.upsert) this.#opening?.subagents.add(sessionId)
    this.#announceReplay()
  }

  /** Until the first history update, the agent may still fail and leave the client its view. */
  #announceReplay(): void {
    const opening = this.#opening
    if (opening?.history !== 'all' || opening.isAnnounced) return
    opening.isAnnounced = true
    this.#session.history.announceReplay(opening.request.client)
  }

  /** The agent has sent `replay_complete` for the session, or for its subagent `childId`. */
  replayCompleted(childId: string | undefined): void {
    if (!this.#opening) return
    const { subagents, completed } = this.#opening
    completed.add(childId)
    this.#session.history.dropReplayedStates(childId)
    if ([undefined, ...subagents].every((id) => completed.has(id))) this.#replayEnded()
  }

  /** The other clients receive the agent's messages again. */
  #replayEnded(): void {
    const session = this.#session
    for (const client of session.participants.resumeSuspended()) {
      session.history.sendCurrentValues(client)
      // The agent began to work during its replay, and its first updates cannot be told from history.
      if (session.isBusy) session.history.requireResync(client, 'history_available')
    }
    session.deliverAgentRequests()
  }

  /** The session has ended. A request that is with the agent gets its response and nothing else. */
  close(): void {
    this.#opening = undefined
  }

  #needsAgent({ client, message }: ClientRequest, history: RequestedHistory): boolean {
    const session = this.#session
    if (session.isBusy || termsIn(message.params)?.liveOnly || !this.#agentSupports(message.method))
      return false
    if (history === 'custom') return true
    if (history === 'all' && !session.history.isComplete && this.#admitReplay(client)) return true
    // A second tab does not replace the settings of one that is connected.
    const isAlone = session.participants.all.every((other) => other === client || !other.isAttached)
    return isAlone && this.#settings.differFrom(message.params, this.#host.agent.version)
  }

  #admitReplay(client: ClientConnection): boolean {
    const last = this.#replays.get(client)
    if (last?.withGaps === MAX_REPLAYS_WITH_GAPS) return false
    const gapCount = client.gapCount(this.#session.id)
    const withGaps = last && gapCount > last.gapCount ? last.withGaps + 1 : 0
    this.#replays.set(client, { gapCount, withGaps })
    return withGaps < MAX_REPLAYS_WITH_GAPS
  }

  #agentSupports(method: unknown): boolean {
    return (method === 'session/load' || method === 'session/resume') && this.#host.agent.supports(method)
  }

  #openFromTranscript(request: ClientRequest, history: RequestedHistory): void {
    if (history === 'all') this.#session.history.announceReplay(request.client)
    this.#join(request.client, history)
    this.#finish(request, history)
  }

  #openInAgent(
    request: ClientRequest,
    history: RequestedHistory,
    claim: Claim | Promise<Claim>,
  ): Promise<boolean> {
    const { client } = request
    const session = this.#session
    const hadView = session.participants.has(client)
    const opening = {
      request,
      history,
      hadView,
      isAnnounced: false,
      subagents: new Set(),
      completed: new Set(),
    }
    this.#opening = opening
    // The agent's result will replace them.
    session.history.dropResultValues()
    if (!this.isLive) {
      session.history.reset()
      session.history.dropTranscript()
    }
    if (history !== 'none') {
      session.history.startAgentReplay()
      session.participants.suspendAllBut(client)
    }
    this.#join(client, history)
    // The agent may need a response from this client before it can send its own.
    session.participants.afterReplay(client, () => {
      if (this.#opening) session.deliverAgentRequests()
    })
    if (typeof claim === 'string') return this.#forward(opening, claim)
    void this.#forwardAfter(opening, claim)
    return Promise.resolve(true)
  }

  async #forwardAfter(opening: Opening, claim: Claim | Promise<Claim>): Promise<void> {
    const { request } = opening
    const outcome = await claim
    if (this.#opening !== opening) request.fail('closed', SESSION_CLOSED)
    else if (outcome === 'refused') this.#agentResponded(opening, inUseResponse(request))
    else if (this.#host.agent.peer.state !== 'open' || !(await this.#forward(opening, outcome))) {
      request.fail('agent_gone', AGENT_GONE)
    }
  }

  #forward(opening: Opening, claim: Claim): Promise<boolean> {
    return this.#host.forwarded.send(opening.request, (received) => {
      const isLocked = claim === 'closed-elsewhere' && mayBeLock(received.error)
      const response = isLocked ? inUseResponse(opening.request, received.error) : received
      if (this.#opening !== opening) return void opening.request.respond(response)
      const forced = isLocked && this.#host.forceClaim(this.#session.id, isAutomatic(opening.request.message))
      if (forced) void this.#forwardAfter(opening, forced)
      else this.#agentResponded(opening, response)
    })
  }

  #join(client: ClientConnection, history: RequestedHistory): void {
    if (history === 'all') void this.#session.history.replayTo(client)
    else this.#session.participants.add(client)
  }

  #agentResponded(opening: Opening, response: Message): void {
    const { request, history } = opening
    const session = this.#session
    // An agent that replays nothing must not erase what the bridge has.
    const keepsTranscript = history === 'all' && !opening.isAnnounced && session.history.hadContent
    if ('result' in response) this.#announceReplay()
    this.#opening = undefined
    session.history.endAgentReplay('result' in response && history === 'all' && !keepsTranscript)
    if ('result' in response) {
      this.becomeLive(request.message, response.result)
      if (keepsTranscript && session.participants.has(request.client)) this.#join(request.client, history)
      this.#finish(request, history, response)
    } else this.#agentFailed(opening, response)
    this.#replayEnded()
    session.openingEnded(response)
  }

  /** A live session continues with what the bridge has, unless the agent has rejected the request's parameters (-32602). */
  #agentFailed({ request, history, hadView, isAnnounced }: Opening, response: Message): void {
    const { client } = request
    const { participants, history: retained } = this.#session
    const keepsView = this.isLive && hadView && !isAnnounced
    const isRejected = history === 'custom' || fieldsOf(response.error).code === RPC_INVALID_PARAMS
    if (!this.isLive || isRejected || !participants.has(client)) {
      if (keepsView) participants.endReplay(client)
      else participants.remove(client)
      // A new session may get the ID of one that failed to load.
      if (!this.isLive) retained.reset()
      const { agent } = this.#host
      const storesNothing = !this.isLive && !agent.canReplay && !agent.supports('session/resume')
      // Clients recognize the code, but "Method not found" does not tell a user why a load has stopped working.
      if (storesNothing && fieldsOf(response.error).code === RPC_METHOD_NOT_FOUND)
        request.fail('session_expired', NOT_STORED, RPC_METHOD_NOT_FOUND)
      else request.respond(response)
    } else if (keepsView && history === 'all' && !retained.isComplete) {
      participants.endReplay(client)
      retained.announceTruncation(client)
      this.#finish(request, history)
    } else this.#openFromTranscript(request, history)
  }

  /** Sends everything that follows the history. Without a response of the agent, the result is the current one. */
  #finish(request: ClientRequest, history: RequestedHistory, response?: Message): void {
    const { client } = request
    const session = this.#session
    const promptIds = session.takeOverPrompts(client)
    const respond = (): void => {
      this.#host.lost.delete(client, session.id)
      if (response) request.respond(response)
      else request.succeed(this.#result)
    }
    const respondsFirst = request.precedesSessionStream
    if (respondsFirst) respond()
    session.participants.afterReplay(client, () => {
      if (!session.participants.has(client)) {
        if (!respondsFirst) request.fail('closed', SESSION_CLOSED)
        return
      }
      if (history === 'none') session.history.sendActiveEntities(client)
      else session.history.sendReplayEnd(client)
      session.history.sendCurrentValues(client)
      const outcome = this.#host.agent.outcomes.get(session.id)
      for (const message of session.turns.snapshot(promptIds, outcome)) client.send(message, session.id)
      if (client.reopens && isAutomatic(request.message)) this.#sendRequestedToolCalls(client)
      session.deliverAgentRequests()
      if (!respondsFirst) respond()
    })
  }

  /** An automatic reopen shows the user no history, so they would be asked about a tool call that they have not seen. */
  #sendRequestedToolCalls(client: ClientConnection): void {
    const { id, history } = this.#session
    for (const { message, recipients } of this.#host.agentRequests.about(id)) {
      if (!recipients.has(client)) history.sendToolCallOf(message, client)
    }
  }
}

/** `needsUser` ends a client's retries, behind which the user's own request would wait. */
function inUseResponse({ message }: ClientRequest, cause?: unknown): Message {
  return errorResponse(null, SESSION_IN_USE, {
    code: 'session_in_use',
    cause,
    ...(isAutomatic(message) && { needsUser: true }),
  })
}

const OTHER_CAUSES: readonly unknown[] = [
  RPC_AUTHENTICATION_REQUIRED,
  RPC_REQUEST_CANCELLED,
  RPC_INVALID_PARAMS,
  RPC_METHOD_NOT_FOUND,
  RPC_RESOURCE_NOT_FOUND,
]

/** ACP has no error code for a locked session. */
function mayBeLock(error: unknown): boolean {
  const { code, data } = fieldsOf(error)
  return code !== undefined && !OTHER_CAUSES.includes(code) && fieldsOf(data).code !== 'open_timeout'
}
