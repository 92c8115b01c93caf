/* The diagnostics of a bridge, for its operator's logs and metrics. */

/** Why a connection ended. */
export type ConnectionEnd =
  /** The client sent DELETE. */
  | 'deleted'
  /** The connection's own stream had no client for `connectionGraceMs`, and no session was left. */
  | 'expired'
  /** The agent's output ended or failed, or the agent took no input any more. */
  | 'agent_gone'
  /** The connection's own stream had to keep more answers than `limits` allow. */
  | 'overflow'
  /** The agent did not answer `initialize`, or the client did not wait for the answer. */
  | 'not_initialized'
  /** The bridge was closed. */
  | 'bridge_closed'

interface OfStream {
  readonly connectionId: string
  /** Left out if the stream is the connection's own. */
  readonly sessionId?: string
}

export type AcpDiagnostic =
  | { readonly type: 'connection_opened'; readonly connectionId: string }
  | { readonly type: 'connection_closed'; readonly connectionId: string; readonly reason: ConnectionEnd }
  /** An agent exceeded `cancelTimeoutMs`, or was idle and made room for another. `connectionId` is the one that started it. */
  | { readonly type: 'agent_closed'; readonly connectionId: string; readonly reason: 'frozen' | 'evicted' }
  /** The client has left a stream, has come back in time, or has opened it anew while it was open. */
  | ({ readonly type: 'stream_detached' | 'stream_reclaimed' | 'stream_replaced' } & OfStream)
  /** The client did not come back in time. A turn is cancelled if nobody else can come back to it. */
  | ({ readonly type: 'session_expired' } & OfStream)
  /** The stream of a session has ended. Without a reason where the client had closed the session before. */
  | ({ readonly type: 'session_closed'; readonly reason?: string } & OfStream)
  /** A client sent a `Last-Event-ID` that is no cursor. `value` is shortened and has no control characters. */
  | ({ readonly type: 'invalid_last_event_id'; readonly value: string } & OfStream)
  /** The user did not answer within `permissionTimeoutMs`. */
  | ({ readonly type: 'permission_timeout' } & OfStream)
  /** A message cannot be passed on: no JSON, nested too deeply, an answer to nothing, or a session too many. */
  | ({ readonly type: 'message_dropped' } & OfStream)
  /** `authorize` or `connectAgent` threw. */
  | { readonly type: 'callback_error'; readonly error: unknown }
