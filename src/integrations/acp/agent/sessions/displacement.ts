/*
 * What gives way when a user opens a session in another agent, or needs a place under a limit.
 *
 * A grace period keeps things only while nobody needs them. So the user's own absent clients give way, and so does work that only
 * waits for them. A connected client, work that is progressing, and history that the agent cannot load again never do.
 * A client that merely reconnects takes no session from a client, and ends no work.
 */

import { now } from '../../../../util/timer.ts'
import { sessionOf } from '../../messages.ts'
import { isExtension } from '../../protocol.ts'
import type { AgentScope } from '../agent-scope.ts'
import type { ClientConnection } from '../client-connection.ts'
import type { PendingRequest } from '../requests/agent-requests.ts'
import type { LiveSession } from './live-session.ts'
import type { SessionHost } from './session-host.ts'

/** Output this soon after a request belongs to it, such as the tool call that a permission is for. */
const REQUEST_OUTPUT_MS = 500
/** Where a request alone does not show that a turn is waiting, this much silence does. */
const QUIET_MS = 30_000

export class Displacement {
  readonly #agent: AgentScope
  readonly #host: SessionHost
  readonly #sessions: () => LiveSession[]

  /** `sessions` returns those that are open in the agent's process. */
  constructor(host: SessionHost, sessions: () => LiveSession[]) {
    this.#agent = host.agent
    this.#host = host
    this.#sessions = sessions
  }

  /** Without an owner, whoever needs its place may be another user. */
  isAbsent({ isAttached, isArriving }: ClientConnection): boolean {
    return this.#agent.hasOwner && !isAttached && !isArriving
  }

  get areAllAbsent(): boolean {
    return [...this.#agent.clients].every((client) => this.isAbsent(client))
  }

  /** Whether the session may leave this agent for one that opens it. */
  mayMove(session: LiveSession, isAutomatic: boolean): boolean {
    if (isAutomatic) return session.isUnused && !session.mayHaveWork
    const canReopen = this.#agent.canReplay || this.#agent.supports('session/resume')
    return session.isUnused || (canReopen && !this.#isNeeded(session))
  }

  /** Whether the process may stop, and with it every session but the one that moves. */
  mayStop(movingId?: string): boolean {
    return (
      this.#host.forwarded.senders.every((client) => this.isAbsent(client)) &&
      this.#sessions().every((session) => session.id === movingId || this.#mayEnd(session))
    )
  }

  /** Whether stopping the process could end a turn or a job, besides those of the session that moves. */
  mayHaveWork(movingId?: string): boolean {
    return this.#sessions().some((session) => session.id !== movingId && session.mayHaveWork)
  }

  /** Whether the end of the client's connection could end a turn or a job. */
  hasWorkOf(client: ClientConnection): boolean {
    if (this.#agent.outlivesClients) return false
    return this.#sessions().some(
      ({ mayHaveWork, participants }) => mayHaveWork && participants.all.every((other) => other === client),
    )
  }

  /** Whether the client's connection may end. In an agent that is not shared, a session ends with its last client. */
  mayExpire(client: ClientConnection): boolean {
    const survives = ({ participants }: LiveSession) =>
      this.#agent.outlivesClients || participants.all.some((other) => other !== client)
    return (
      this.isAbsent(client) && this.#sessions().every((session) => survives(session) || this.#mayEnd(session))
    )
  }

  #mayEnd(session: LiveSession): boolean {
    return !this.#isNeeded(session) && this.#agent.canReplay
  }

  #isNeeded(session: LiveSession): boolean {
    if (!session.participants.all.every((client) => this.isAbsent(client))) return true
    return session.hasWork && !(this.#agent.hasOwner && this.#waitsForClient(session))
  }

  #waitsForClient(session: LiveSession): boolean {
    const { requiresAction, background } = session.turns
    const requests = this.#requestsOf(session)
    const blocked: unknown[] = requests
      .filter((request) => blocks(request, session))
      .map(({ message }) => sessionOf(message) ?? session.id)
    const isWaiting = requests.length > 0 ? blocked.length > 0 : requiresAction
    return isWaiting && background.every(({ sessionId }) => blocked.includes(sessionId))
  }

  /** Requests that name no session, as for a client's MCP server, belong to every turn if there are enough for one each. */
  #requestsOf(session: LiveSession): PendingRequest[] {
    const { agentRequests } = this.#host
    const unanswerable = agentRequests
      .about(undefined)
      .filter(({ addressee }) => (addressee ? this.isAbsent(addressee) : this.areAllAbsent))
    const unnamed = unanswerable.filter(({ message }) => !sessionOf(message))
    const named = unanswerable.filter(({ message }) => sessionOf(message) === session.id)
    const turns = this.#sessions().filter(({ isWorking }) => isWorking)
    return [...agentRequests.about(session.id), ...named, ...(unnamed.length >= turns.length ? unnamed : [])]
  }
}

/** Parallel tools continue beside a request. Agents also give up on extensions without canceling them. */
function blocks({ message, receivedAt }: PendingRequest, { lastOutputAt }: LiveSession): boolean {
  const hasContinued = lastOutputAt > receivedAt + REQUEST_OUTPUT_MS
  const isQuiet = now() - Math.max(receivedAt, lastOutputAt) >= QUIET_MS
  return isExtension(message) ? !hasContinued && isQuiet : !hasContinued || isQuiet
}
