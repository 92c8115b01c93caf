/*
 * An agent and the clients that share it: who is there, and how long the agent lives. It is initialized once; every client gets
 * the same answer. What they say to each other is in sessions.ts.
 *
 * The end of an agent:
 *
 * - One that is *kept*, because its owner's next connection can find it, is closed when no client was there for `agentGraceMs`.
 *   Its turns go on until then.
 * - Any other is closed with its last connection. A turn is cancelled as soon as the last client has left its session.
 * - If it exits by itself, or is closed because it is frozen (freeze-watch.ts), every connection ends after what it has said last.
 */

import { after } from '../../util/timer.ts'
import type { AcpDiagnostic } from '../diagnostics.ts'
import { termsIn, withTerms } from '../initialize-terms.ts'
import { type Message, sessionOf } from '../messages.ts'
import { RecentIds } from '../recent-ids.ts'
import type { ClientConnection } from './client-connection.ts'
import { AgentPeer } from './peer.ts'
import type { Questions } from './questions.ts'
import { AgentSessions } from './sessions.ts'
import type { AgentContext, AgentSettings } from './settings.ts'
import type { Transcripts } from './transcript.ts'

/** The bridge, as its agents see it. */
export interface AgentHost {
  readonly settings: AgentSettings
  readonly transcripts: Transcripts
  readonly report: (diagnostic: AcpDiagnostic) => void
  /** The agent can take no further clients. May be called again. */
  readonly onEnd: () => void
  /** Has the owner's other agents let go of a session. False if one still works on it. */
  readonly releaseElsewhere: (sessionId: string) => boolean
}

export class Agent {
  readonly #context: Omit<AgentContext, 'signal'>
  readonly #isKept: boolean
  readonly #host: AgentHost
  readonly #peer: AgentPeer
  readonly #clients = new Set<ClientConnection>()
  /** The names of the clients that it has had. */
  readonly #clientNames = new RecentIds()
  readonly #sessions: AgentSessions
  /** The answer to the first `initialize`. */
  #greeting: Promise<Message> | undefined
  /** No further clients can join. */
  #refusesClients = false
  /** Undefined while a client is there. */
  #stopGrace: (() => void) | undefined

  /** `isShared`: later connections may join. */
  constructor(context: Omit<AgentContext, 'signal'>, isShared: boolean, host: AgentHost) {
    const { connectionId, owner } = context
    this.#context = context
    this.#isKept = isShared && owner !== undefined
    this.#host = host
    const report = (type: 'message_dropped' | 'permission_timeout', sessionId?: string) =>
      host.report({ type, connectionId, ...(sessionId !== undefined && { sessionId }) })
    this.#peer = new AgentPeer({
      onInitialized: ({ result }) => this.#sessions.initialized(result),
      onMessage: (message) => this.#sessions.receiveFromAgent(message),
      onInvalidMessage: () => report('message_dropped'),
      onGone: () => this.#onPeerGone(),
    })
    this.#sessions = new AgentSessions(isShared, {
      settings: host.settings,
      transcripts: host.transcripts,
      peer: this.#peer,
      clients: this.#clients,
      isKept: this.#isKept,
      releaseElsewhere: host.releaseElsewhere,
      report,
      onFrozen: () => {
        host.report({ type: 'agent_closed', connectionId, reason: 'frozen' })
        this.close()
      },
    })
  }

  get isGone(): boolean {
    return this.#peer.state === 'gone' || this.#peer.state === 'closed'
  }

  /** It has no connection and no running turn. */
  get isIdle(): boolean {
    return this.#clients.size === 0 && !this.#sessions.hasRunningTurn
  }

  /** Client messages that the agent has not read yet. */
  get backlog(): number {
    return this.#peer.backlog
  }

  get requests(): Questions {
    return this.#sessions.questions
  }

  /** Adds a client, and resolves with the answer to its `initialize`. Rejects if the agent does not start. */
  async initialize(client: ClientConnection, message: Message): Promise<{ agent: Agent; response: Message }> {
    const { params } = message
    client.clientName = termsIn(params)?.client
    this.#clients.add(client)
    this.#greeting ??= this.#start({ ...message, params: withTerms(params, undefined) })
    const answer = await this.#greeting
    // It counts as present until it has opened a stream and left it, or its connection closes because it never did.
    this.#endGrace()
    this.requests.ask([client], undefined)
    if (!this.#recognize(client) || !('result' in answer))
      return { agent: this, response: { ...answer, id: message.id } }
    const result = withTerms(answer.result, { openRequests: this.requests.idsAskedOf(client) })
    return { agent: this, response: { ...answer, id: message.id, result } }
  }

  /** Remembers a client, and returns whether it was here before on another connection. */
  #recognize({ clientName }: ClientConnection): boolean {
    if (typeof clientName !== 'string' || clientName.length > this.#host.settings.limits.maxIdLength)
      return false
    const isKnown = this.#clientNames.has(clientName)
    this.#clientNames.add(clientName)
    return isKnown
  }

  /**
   * Takes any message of a client but `initialize`. The answer to a request is sent about `sessionId`. Resolves when the agent
   * has read the message, or does not need to. False if the agent will never read it: there is no answer then.
   */
  async receive(
    client: ClientConnection,
    message: Message,
    sessionId = sessionOf(message),
  ): Promise<boolean> {
    return !this.isGone && this.#sessions.receive({ client, message, sessionId })
  }

  /** To be called when a client has come, or is away and may come back. */
  presenceChanged(): void {
    this.#sessions.presenceChanged()
    if (!this.#isKept || this.#refusesClients) return
    if ([...this.#clients].some((client) => client.isAttached)) this.#endGrace()
    else this.#stopGrace ??= after(this.#host.settings.agentGraceMs, () => this.close())
  }

  /** To be called when a client cannot be reached about a session any more. */
  leaveSession(client: ClientConnection, sessionId: string): void {
    this.#sessions.leaveSession(client, sessionId)
  }

  /** To be called when a client's connection has ended for good. */
  leave(client: ClientConnection): void {
    this.#clients.delete(client)
    this.#sessions.leave(client)
    const canBeFound = this.#isKept && !this.#refusesClients && this.#peer.state === 'open'
    if (this.#clients.size === 0 && !canBeFound) this.close()
    else this.presenceChanged()
  }

  /** Lets another agent load the session. False if a client or a turn still needs it here. */
  release(sessionId: string): boolean {
    return this.#sessions.release(sessionId)
  }

  /** Closes an idle agent to make room for another. */
  evict(): void {
    this.close()
    this.#host.report({ type: 'agent_closed', connectionId: this.#context.connectionId, reason: 'evicted' })
  }

  close(): void {
    if (this.#peer.state === 'closed') return
    this.#sessions.abandonAll()
    this.#peer.close()
    this.#onPeerGone()
  }

  async #start(message: Message): Promise<Message> {
    const { settings, report } = this.#host
    const connect = async (signal: AbortSignal) => {
      try {
        return await settings.connectAgent({ ...this.#context, signal })
      } catch (error) {
        if (!signal.aborted) report({ type: 'callback_error', error })
        throw error
      }
    }
    try {
      const answer = await this.#peer.start(connect, message)
      // The next client may have more luck with a new agent.
      if (!('result' in answer)) this.#refuseClients()
      return answer
    } catch (error) {
      this.#refuseClients()
      throw error
    }
  }

  #onPeerGone(): void {
    this.#refuseClients()
    this.#sessions.refuseAll()
    for (const client of [...this.#clients]) client.agentGone()
    // Otherwise the last one that leaves closes it.
    if (this.#clients.size === 0) this.close()
  }

  #refuseClients(): void {
    this.#refusesClients = true
    this.#endGrace()
    this.#host.onEnd()
  }

  #endGrace(): void {
    this.#stopGrace?.()
    this.#stopGrace = undefined
  }
}
