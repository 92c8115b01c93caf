import { keyOf, type Message } from '../messages.ts'
import { ruleOf } from '../protocol.ts'
import type { ClientConnection } from './client-connection.ts'

/** A message of a client. If it is a request, it waits for an answer. */
export interface ClientRequest {
  /** The one that gets the answer. */
  client: ClientConnection
  /** As the client has sent it. */
  readonly message: Message
  /** The session about which the answer is sent. */
  readonly sessionId: string | undefined
  /** The client has opened the session anew since, and sees the turn like one of another client. */
  isOfOldView?: boolean
}

/** The first id that the bridge gives to a request. Clients count from 0, or use texts. */
const FIRST_NEW_ID = 1_000_000_000

/**
 * The requests that an agent has not answered. Two clients may use the same ids, so the agent gets new ones. Only the first
 * client keeps its own.
 */
export class AgentRequests {
  /** By the key of the id under which the agent knows them, which is `agentId`. */
  readonly #requests = new Map<string, ClientRequest & { readonly agentId: unknown }>()
  #firstClient: ClientConnection | undefined
  #nextId = FIRST_NEW_ID

  /** Returns the message for the agent. */
  add(request: ClientRequest): Message {
    const { client, message } = request
    this.#firstClient ??= client
    let agentId = client === this.#firstClient ? message.id : this.#nextId++
    while (this.#requests.has(keyOf(agentId))) agentId = this.#nextId++
    this.#requests.set(keyOf(agentId), { ...request, agentId })
    return { ...message, id: agentId }
  }

  find(agentId: unknown): ClientRequest | undefined {
    return this.#requests.get(keyOf(agentId))
  }

  remove(agentId: unknown): ClientRequest | undefined {
    const request = this.find(agentId)
    this.#requests.delete(keyOf(agentId))
    return request
  }

  /** The agent may speak of the new session before it answers. */
  get mayCreateSession(): boolean {
    return [...this.#requests.values()].some(({ message }) => ruleOf(message).effect === 'create')
  }

  all(): ClientRequest[] {
    return [...this.#requests.values()]
  }

  removeAll(): ClientRequest[] {
    const all = this.all()
    this.#requests.clear()
    return all
  }

  /** The id under which the agent knows the request that the client has sent with `id`. */
  agentIdOf(client: ClientConnection, id: unknown): unknown {
    for (const request of this.#requests.values()) {
      if (request.client === client && keyOf(request.message.id) === keyOf(id)) return request.agentId
    }
    return undefined
  }
}
