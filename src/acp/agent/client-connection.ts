import type { Message } from '../messages.ts'

/**
 * One client's connection, as its agent (agent.ts) sees it, whatever its transport is. It outlives a cut: what is sent meanwhile
 * is kept for the client.
 *
 * A message is about a session, or about none (`undefined`). Over HTTP, each session has a stream of its own, and the rest comes
 * on the connection's stream. A transport without such streams may ignore the difference.
 */
export interface ClientConnection {
  /** The same for all connections of one client. Undefined where the client has none. The agent sets it. */
  clientName: unknown
  /** The client is there now. False while it is cut off, for as long as it may come back. */
  readonly isAttached: boolean
  /** Sends a notification or a question. False if it cannot be carried to this client. */
  send(message: Message, sessionId: string | undefined): boolean
  /**
   * Sends the answer to a request of this client, after everything that was sent about the same session before. False if the
   * client is gone, or gets an error instead because it can have no more sessions.
   */
  respond(answer: Message, sessionId: string | undefined): boolean
  /** Whether the client has begun to read what is sent about the session. Stays true while it is cut off. */
  hasOpened(sessionId: string): boolean
  /**
   * Resolves when the client has taken most of what was sent about the session, or takes nothing any more. Until then it is the same
   * promise. Undefined: the agent need not wait for it.
   */
  whenCaughtUp(sessionId: string | undefined): Promise<void> | undefined
  /** Resolves when something has changed, after which the client may be ready to take history. Undefined: it is ready. */
  whenReady(sessionId: string): Promise<void> | undefined
  /** The agent will say no more. Its open requests were answered with errors before. */
  agentGone(): void
}
