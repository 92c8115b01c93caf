import type { Fields } from '../messages.ts'
import type { ProtocolVersion } from '../versions.ts'
import type { AgentRequests } from './agent-requests.ts'
import type { ClientConnection } from './client-connection.ts'
import type { ClientRequest } from './client-request.ts'
import type { ResponseHandler } from './forwarded-requests.ts'
import type { TranscriptBudget } from './transcript.ts'

/** The agent, as its sessions see it. */
export interface SessionHost {
  readonly version: ProtocolVersion
  readonly initializeResult: Fields
  readonly budget: TranscriptBudget
  readonly agentRequests: AgentRequests
  readonly maxQueuedPrompts: number
  /** Resolves with whether the agent has read the request. If not, `onResponse` is never called. */
  forward(request: ClientRequest, onResponse: ResponseHandler): Promise<boolean>
  /** A request for the session's history has timed out, and the agent has not responded to it yet. */
  mayReplayLate(sessionId: string): boolean
  /** Takes the session from the owner's other agents. False if one of them still needs it. */
  claim(sessionId: string): boolean
  /** The client's connection has not ended. */
  isOpen(client: ClientConnection): boolean
}
