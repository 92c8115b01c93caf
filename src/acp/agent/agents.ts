/*
 * The agents of a bridge, and which of them a new connection gets.
 *
 * - Connections of one owner at one URL share an agent. `authorize` names the owner.
 * - Without an owner, a connection gets an agent of its own, unless it names an earlier one, as a reloaded page does. Nobody but
 *   its client can know that id, so it proves the ownership.
 * - A client that offers files or a terminal gets an agent of its own, since the agent works with what this one client has. So
 *   does a client of protocol version 2, in which joining a session is a matter of the protocol.
 */

import { termsIn } from '../initialize-terms.ts'
import type { Message } from '../messages.ts'
import { fieldsOf } from '../messages.ts'
import { RecentIds } from '../recent-ids.ts'
import { Agent, type AgentHost } from './agent.ts'
import type { AgentContext } from './settings.ts'
import { Transcripts } from './transcript.ts'

interface Place {
  readonly owner: string | undefined
  /** Path and query, which may choose between agents. Not the host, since one server has several names. */
  readonly pathname: string
  readonly search: string
  readonly isShared: boolean
  /** The connections that the agent has, or had. */
  readonly connectionIds: RecentIds
}

export class Agents {
  readonly #host: Pick<AgentHost, 'settings' | 'report' | 'transcripts'>
  readonly #places = new Map<Agent, Place>()
  /** Every running agent with its owner, including those that nobody can join. The least recently joined comes first. */
  readonly #running = new Map<Agent, string | undefined>()

  constructor(host: Pick<AgentHost, 'settings' | 'report'>) {
    this.#host = { ...host, transcripts: new Transcripts(host.settings.limits) }
  }

  /** Questions that nobody has answered. */
  get pendingRequests(): number {
    let count = 0
    for (const { requests } of this.#places.keys()) count += requests.size
    return count
  }

  /** The agent for a connection that begins with this `initialize`. Undefined if it needs a new one and there is no room. */
  agentFor({ params }: Message, context: Omit<AgentContext, 'signal'>): Agent | undefined {
    const { connectionId, request, owner } = context
    const { pathname, search } = new URL(request.url)
    const isShared = !needsOwnAgent(params)
    const last = termsIn(params)?.connection
    const joinable = [...this.#places].filter(
      ([, place]) => isShared && place.isShared && place.owner === owner && place.pathname === pathname,
    )
    // A client that comes back may have a new token in its query.
    const had = joinable.find(([, place]) => typeof last === 'string' && place.connectionIds.has(last))
    const found = had ?? joinable.find(([, place]) => owner !== undefined && place.search === search)
    if (!found) {
      if (!this.#makeRoomFor(owner)) return undefined
      return this.#create(context, { owner, pathname, search, isShared, connectionIds: new RecentIds() })
    }
    const [agent, place] = found
    place.connectionIds.add(connectionId)
    this.#running.delete(agent)
    this.#running.set(agent, owner)
    return agent
  }

  closeAll(): void {
    for (const agent of [...this.#places.keys()]) agent.close()
  }

  /** At a limit, closes one idle agent, the owner's own if possible. False if there is none. */
  #makeRoomFor(owner: string | undefined): boolean {
    const { maxAgents, maxAgentsPerOwner } = this.#host.settings.limits
    const all = [...this.#running.keys()]
    const own = owner === undefined ? [] : all.filter((agent) => this.#running.get(agent) === owner)
    const isOwnerFull = own.length >= maxAgentsPerOwner
    if (!isOwnerFull && all.length < maxAgents) return true
    const idle = (isOwnerFull ? own : [...own, ...all]).find((agent) => agent.isIdle)
    idle?.evict()
    return idle !== undefined
  }

  #create(context: Omit<AgentContext, 'signal'>, place: Place): Agent {
    const agent: Agent = new Agent(context, place.isShared, {
      ...this.#host,
      onEnd: () => {
        this.#places.delete(agent)
        if (agent.isGone) this.#running.delete(agent)
      },
      releaseElsewhere: (sessionId) => this.#releaseElsewhere(sessionId, agent, place),
    })
    place.connectionIds.add(context.connectionId)
    this.#places.set(agent, place)
    this.#running.set(agent, place.owner)
    return agent
  }

  /**
   * Has the other agents of the same owner let go of a session, since two would spoil what is kept of it on the disk. False if one
   * still works on it. Agents without an owner have the same disk. So do agents whose queries differ, as those of two pages with
   * tokens do.
   */
  #releaseElsewhere(sessionId: string, self: Agent, { owner, pathname }: Place): boolean {
    for (const [agent, place] of this.#places) {
      const isSame = place.owner === owner && place.pathname === pathname
      if (isSame && agent !== self && !agent.release(sessionId)) return false
    }
    return true
  }
}

function needsOwnAgent(params: unknown): boolean {
  const { protocolVersion, clientCapabilities } = (params ?? {}) as {
    protocolVersion?: unknown
    clientCapabilities?: { fs?: object | null; terminal?: unknown } | null
  }
  const { fs, terminal } = clientCapabilities ?? {}
  const isVersion2 = typeof protocolVersion !== 'object' && Number(protocolVersion) >= 2
  return isVersion2 || Boolean(terminal) || Object.values(fieldsOf(fs)).includes(true)
}
