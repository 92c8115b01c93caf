/* What a client needs from a transport: HTTP (http-transport.ts) or WebSocket (socket-transport.ts). */

import type { Message } from '../messages.ts'
import type { LimitRefusal } from '../wire.ts'

/** An agent may be a program that is downloaded before it starts. */
export const INITIALIZE_TIMEOUT_MS = 120_000

export type OnLimit = (refusal: LimitRefusal) => void

export interface Transport {
  /** Opens a connection with the user's `initialize`. It arrives at most once, since each one may start an agent. */
  connect(initialize: Message, signal: AbortSignal): Promise<Connected>
  /**
   * Replaces a lost connection, retrying as the options allow. `initialize` is called for each attempt, and `onLimit` for each
   * that the bridge refuses with a `LimitRefusal`.
   */
  reconnect(initialize: () => Message, signal: AbortSignal, onLimit: OnLimit): Promise<Connected>
}

export interface Connected {
  readonly connection: Connection
  /** The response to `initialize`. */
  readonly response: Message
}

/** A connection to a bridge. It resumes after a disconnect by itself, until the bridge has forgotten it. */
export interface Connection {
  /** Undefined if the server cannot resume the connection. */
  readonly id: string | undefined
  /** The bridge has forgotten the connection, or was closed. The client may open another one and reopen its sessions. */
  readonly isLost: boolean
  /** How often `send` had to retry or to wait for a socket. */
  readonly delayCount: number
  /** To be called once. Messages are buffered until then. */
  listen(listener: ConnectionListener): void
  /** Whether the transport can carry this session ID. */
  canCarry(session: string): boolean
  /** Resolves when the connection has taken responsibility for the message. Rejects if it is lost before that. */
  send(message: Message, session: string | undefined, delivery?: Delivery): Promise<void>
  /**
   * Resolves when messages about the session can arrive. From then on, a response follows everything that was sent about the
   * session before it. `maxHttpRetries` works as in `Delivery`.
   */
  openSession(session: string, maxHttpRetries?: number): Promise<void>
  closeSession(session: string): void
  /** Tells the bridge that the client is done. Never rejects. */
  close(): Promise<void>
}

export interface Delivery {
  /** Limits the retries after a status such as 429 or 503. Network failures do not count. */
  readonly maxHttpRetries?: number | undefined
  /** Creates what is sent in place of the message on each retry, and after a wait for a socket. */
  readonly lateMessage?: (() => Message) | undefined
  /** Called before each retry of a POST. If it returns true, `send` sets `pausedOn` and rejects, as it does if the stream has expired. */
  readonly mustPause?: () => boolean
  /** The connection on which the message can be sent again without arriving twice. */
  pausedOn?: Connection | undefined
  /** Set by the connection: the bridge may have the message even though `send` rejects. */
  mayHaveArrived?: boolean
}

export interface ConnectionListener {
  /** `session`: the one whose stream carried the message, or over WebSocket the one that it names. */
  onMessage(message: Message, session: string | undefined): void
  /** The stream of a session has ended, normally if `error` is undefined. The session may be opened again. */
  onSessionEnd(session: string, error: unknown): void
  /** `unacknowledged`: messages that `send` has accepted and that may not have arrived. */
  onLost(cause: unknown, unacknowledged: readonly Message[]): void
  /** Whether a request to load or resume a session awaits its response. */
  isOpeningSession(): boolean
  /** The connection has ended for good, normally if there is no error. */
  onEnd(error?: unknown): void
}
