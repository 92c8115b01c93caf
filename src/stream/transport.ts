import { createError } from '../util/errors.ts'

/** A session's connection to a client: an SSE response, a WebSocket or a custom transport. */
export interface TransportStream {
  /**
   * Sends a message as JSON, with an `id:` line if it has an ID. Resolves when the connection accepts it, so it stays
   * pending under backpressure. Rejects with `code: 'transport_closed'` if the connection is closed.
   */
  send(message: unknown, id?: number): void | Promise<void>
  /** Moves the client's cursor without delivering a message. */
  cursor?(id: number): void | Promise<void>
  /**
   * Closes the connection after flushing sent messages. A reason reaches the client as `stream_error{code: reason}`.
   */
  close(reason?: string): void
  readonly isClosed: boolean
  /**
   * How long the connection may keep accepting messages after the client disconnects. Default: 0 ms. Messages sent in
   * that window are resent to a client that reconnects without a cursor.
   */
  readonly noticeMs?: number
  /** Settles when either side closes the connection. */
  readonly closed: Promise<void>
}

/** The error of a `send` on a connection that is over. */
export function transportClosedError(): Error {
  return createError('transport_closed', 'the transport is closed')
}
