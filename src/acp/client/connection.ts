/* The wire between a client (client.ts) and a bridge: HTTP (http-connection.ts) or WebSocket (socket-connection.ts). */

import type { Message } from '../messages.ts'

export interface Wire {
  /** Opens a connection with the user's `initialize`, which arrives once at the most: each one may start an agent. */
  connect(initialize: Message, signal: AbortSignal): Promise<Connected>
  /** Opens another connection in place of one that was lost, however many attempts that takes. */
  reconnect(initialize: Message, signal: AbortSignal): Promise<Connected>
}

export interface Connected {
  readonly connection: BridgeConnection
  /** The answer to `initialize`. */
  readonly answer: Message
}

/** A connection that survives cuts by itself, until the bridge has forgotten it. */
export interface BridgeConnection {
  /** Names the connection to the bridge. Undefined where the server cannot resume it. */
  readonly id: string | undefined
  /** The bridge has forgotten the connection, or was closed. The client may open another one, and come back to its sessions. */
  readonly isLost: boolean
  /** To be called once. Messages wait until then. */
  listen(listener: ConnectionListener): void
  /** Whether messages about a session with this id can be sent. */
  canCarry(session: string): boolean
  /**
   * Resolves when the message needs no further care of the client. Rejects if the connection was lost before, and sets
   * `doubt.mayHaveArrived` where the bridge may have the message all the same.
   */
  post(
    message: Message,
    session: string | undefined,
    signal: AbortSignal,
    doubt?: { mayHaveArrived: boolean },
  ): Promise<void>
  /** Resolves when messages about the session can come. An answer then comes after all that was sent about the session before. */
  openSession(session: string): Promise<void>
  closeSession(session: string): void
  /** Tells the bridge that the client is done. Never rejects. */
  close(): Promise<void>
}

export interface ConnectionListener {
  /** `session`: the one that the message is about. Undefined for an answer that came on no session's stream. */
  onMessage(message: Message, session: string | undefined): void
  /** The stream of a session has ended: in peace, or with an error. The session may be opened again. */
  onSessionEnd(session: string, error: unknown): void
  /** `unconfirmed`: messages that `post` has taken, and that may not have arrived. */
  onLost(cause: unknown, unconfirmed: readonly Message[]): void
  /** The connection is over, in peace or with an error. */
  onEnd(error?: unknown): void
}
