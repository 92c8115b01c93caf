/*
 * What gives way when a user opens a session in another agent, or needs a place under a limit.
 *
 * A grace period keeps things only while nobody needs them. So the user's own absent clients give way, and so does work that only
 * waits for them. A connected client, work that is progressing, and history that the agent cannot load again never do.
 */

import type { AgentScope } from './agent-scope.ts'
import type { ClientConnection } from './client-connection.ts'
import type { LiveSession } from './live-session.ts'
import type { SessionHost } from './session-host.ts'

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
  mayMove(session: LiveSession): boolean {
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
    return (
      session.hasWork && !(this.#agent.hasOwner && (session.waitsForClient || this.#waitsForMcpHost(session)))
    )
  }

  /** A request for a client's MCP server need not name its session. It then belongs to a turn only if there is no other. */
  #waitsForMcpHost(session: LiveSession): boolean {
    if (!this.areAllAbsent || session.turns.background.length > 0) return false
    const named = this.#host.agentRequests.blockedIn(undefined)
    const isAlone = this.#sessions().every((other) => other === session || !other.isWorking)
    return named.includes(session.id) || (named.includes(undefined) && isAlone)
  }
}
