/* The sessions of one agent: which exist, and when they end. */

import { type Message, notification } from '../messages.ts'
import { RecentIds } from '../recent-ids.ts'
import type { ClientConnection } from './client-connection.ts'
import { AGENT_GONE, type ClientRequest } from './client-request.ts'
import { LiveSession } from './live-session.ts'
import type { SessionHost } from './session-host.ts'

/** How many sessions stay live without clients or work. Beyond that, those that were left first are forgotten. */
const MAX_UNUSED_SESSIONS = 16

interface SessionsHost extends SessionHost {
  /** Work continues without clients, because their owner can return. */
  readonly outlivesClients: boolean
  /** Sends the agent a notification. */
  notify(message: Message): void
  /** Sends the agent a request whose response is ignored. */
  request(method: string, params: object): void
}

export class Sessions {
  readonly #host: SessionsHost
  /** The sessions without clients are in the order in which they were left. */
  readonly #sessions = new Map<string, LiveSession>()
  /** Sessions that another agent took over from clients of this one. */
  readonly #moved = new RecentIds()

  constructor(host: SessionsHost) {
    this.#host = host
  }

  get all(): LiveSession[] {
    return [...this.#sessions.values()]
  }

  get(sessionId: string | undefined): LiveSession | undefined {
    return sessionId === undefined ? undefined : this.#sessions.get(sessionId)
  }

  getOrCreate(sessionId: string): LiveSession {
    let session = this.#sessions.get(sessionId)
    if (!session) {
      this.forgetUnused()
      session = new LiveSession(sessionId, this.#host)
      this.#sessions.set(sessionId, session)
    }
    return session
  }

  /** Another agent took the session over, and no client has opened it here since. */
  hasMoved(sessionId: string): boolean {
    const session = this.#sessions.get(sessionId)
    return this.#moved.has(sessionId) && !session?.isLive && !session?.isOpening
  }

  /** To be called when a client has connected or disconnected. */
  presenceChanged(): void {
    for (const session of this.#sessions.values()) {
      session.isClosing &&= !session.participants.all.some(({ isAttached }) => isAttached)
      session.deliverAgentRequests()
    }
  }

  /** Responds to a `session/close` of one client while others remain. If those are all disconnected, the last to leave closes it. */
  closeFor(request: ClientRequest, session: LiveSession): void {
    session.cancelQueued(({ client }) => client === request.client)
    this.leave(request.client, session.id)
    session.isClosing = !session.participants.all.some(({ isAttached }) => isAttached)
    request.succeed({})
  }

  /** The agent has ended the session after that request had timed out, so its clients still consider it open. */
  closedLate(sessionId: string): void {
    const session = this.#sessions.get(sessionId)
    if (!session) return
    for (const client of session.participants.all) session.history.requireResync(client, 'session_closed')
    this.end(session)
  }

  /** The client can no longer be reached about the session. */
  leave(client: ClientConnection, sessionId: string): void {
    const session = this.#sessions.get(sessionId)
    if (!session) return
    session.participants.remove(client)
    this.#host.agentRequests.clientLeft(client, sessionId)
    if (session.participants.all.length > 0) session.deliverAgentRequests()
    else if (session.isClosing) {
      this.#host.request('session/close', { sessionId })
      this.end(session)
    } else if (this.#host.outlivesClients || session.isOpening) {
      this.#sessions.delete(sessionId)
      this.#sessions.set(sessionId, session)
      this.forgetUnused()
    } else this.abandon(session)
  }

  /** The client's connection has ended. Its queued prompts still run if its owner can return to them. */
  leaveAll(client: ClientConnection): void {
    for (const session of this.all) {
      session.dequeue(
        (request) => request.client === client && !(request.isPrompt && this.#host.outlivesClients),
      )
      if (session.participants.has(client)) this.leave(client, session.id)
    }
  }

  /**
   * Gives a session up to another agent. False if it has work or clients here. With `ignoresDisconnected`, only connected clients
   * count, and the others learn of the move if they return.
   */
  release(sessionId: string, ignoresDisconnected: boolean): boolean {
    const session = this.#sessions.get(sessionId)
    if (!session) return true
    const clients = session.participants.all
    const isInUse = clients.some(({ isAttached }) => isAttached || !ignoresDisconnected)
    if (isInUse || session.isBusy || session.isOpening) return false
    for (const client of clients) session.history.requireResync(client, 'session_moved')
    if (clients.length > 0) this.#moved.add(sessionId)
    this.end(session)
    return true
  }

  /** Ends a session that no client will return to, and cancels its turn. */
  abandon(session: LiveSession): void {
    if (session.turns.isRunning) this.#host.notify(notification('session/cancel', { sessionId: session.id }))
    this.end(session)
  }

  end(session: LiveSession): void {
    this.#host.agentRequests.cancelAll(session.id)
    this.#sessions.delete(session.id)
    session.close()
  }

  /** The agent is gone. */
  failQueued(): void {
    for (const session of this.#sessions.values()) {
      for (const request of session.dequeue()) request.fail('agent_gone', AGENT_GONE)
    }
  }

  forgetUnused(): void {
    const unused = this.all.filter(
      ({ participants, isOpening, isBusy }) => participants.all.length === 0 && !isOpening && !isBusy,
    )
    // Counted separately, so that requests for unknown sessions never evict live ones.
    for (const isLive of [true, false]) {
      const group = unused.filter((session) => session.isLive === isLive)
      for (const session of group.slice(0, -MAX_UNUSED_SESSIONS)) this.end(session)
    }
  }
}
