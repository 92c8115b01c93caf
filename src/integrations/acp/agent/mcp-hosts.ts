import { fieldsOf, type Message } from '../messages.ts'
import { RecentIds } from '../recent-ids.ts'
import type { ClientConnection } from './client-connection.ts'

/** Which client hosts which of the MCP servers that an agent calls through `mcp/message`. */
export class McpHosts {
  readonly #serverIds = new WeakMap<ClientConnection, RecentIds>()
  readonly #maxIdLength: number

  constructor(maxIdLength: number) {
    this.#maxIdLength = maxIdLength
  }

  /** To be called with each call from a client. */
  observe(client: ClientConnection, { params }: Message): void {
    const { mcpServers } = fieldsOf(params)
    for (const server of Array.isArray(mcpServers) ? mcpServers : []) {
      const { serverId } = fieldsOf(server)
      if (typeof serverId !== 'string' || serverId.length > this.#maxIdLength) continue
      const ids = this.#serverIds.get(client) ?? new RecentIds()
      ids.add(serverId)
      this.#serverIds.set(client, ids)
    }
  }

  /**
   * The one client that gets the request. A reloaded page declares its server again, so connected clients come first. If nobody
   * declared the server, any one client can accept or refuse the request.
   */
  choose({ params }: Message, clients: readonly ClientConnection[]): ClientConnection | undefined {
    const { serverId } = fieldsOf(params)
    const hosts = clients.filter(
      (client) => typeof serverId === 'string' && this.#serverIds.get(client)?.has(serverId),
    )
    const candidates = hosts.length > 0 ? hosts : clients
    return candidates.find((client) => client.isAttached) ?? candidates.at(-1)
  }
}
