import type { ProtocolVersion } from '../versions.ts'
import type { ClientConnection } from './client-connection.ts'
import type { Outcomes } from './history/outcomes.ts'
import type { TranscriptBudget } from './history/transcript.ts'
import type { AgentPeer } from './peer.ts'
import type { PendingMessages } from './pending-messages.ts'
import type { AgentSettings } from './settings.ts'

/** An agent, as all of its parts see it. */
export interface AgentScope {
  readonly settings: AgentSettings
  readonly budget: TranscriptBudget
  readonly outcomes: Outcomes
  /** Its clients' messages that it has not read, and their requests that have no response. */
  readonly pending: PendingMessages
  /** The current process. */
  readonly peer: AgentPeer
  readonly clients: ReadonlySet<ClientConnection>
  readonly version: ProtocolVersion
  readonly hasOwner: boolean
  /** Work continues without clients, because their owner can return. */
  readonly outlivesClients: boolean
  /** The agent can load a stored session with its history. */
  readonly canReplay: boolean
  supports(method: Parameters<ProtocolVersion['supports']>[0]): boolean
  report(type: 'message_dropped' | 'permission_timeout' | 'open_timeout', sessionId?: string): void
  close(): void
  closeBecause(reason: 'frozen' | 'unattended' | 'evicted'): void
  /** Stops the process but keeps the connections. Their next message starts a new one. */
  stopProcess(): void
}
