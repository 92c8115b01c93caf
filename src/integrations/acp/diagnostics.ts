/* The diagnostics of a bridge, for its operator's logs and metrics. */

/**
 * Why a connection ended.
 *
 * - `deleted`: the client sent DELETE or closed its WebSocket.
 * - `expired`: the client did not reconnect within the grace period, and no session was left. This is also the reason
 *   if the client was disconnected, and the bridge ended its connection early to make room for the same owner or to move a session.
 * - `agent_gone`: the agent's output ended or failed, or it stopped accepting input.
 * - `overflow`: the connection's own stream had more unsent responses than `limits` allow.
 * - `not_initialized`: the agent did not respond to `initialize`, or the client did not wait for the response.
 * - `bridge_closed`: the bridge was closed.
 */
export type ConnectionEnd =
  'deleted' | 'expired' | 'agent_gone' | 'overflow' | 'not_initialized' | 'bridge_closed'

interface OfStream {
  /** The connection that the stream belongs to. */
  readonly connectionId: string
  /** Omitted for the connection's own stream. */
  readonly sessionId?: string
}

/**
 * What a bridge reports to `onDiagnostic`, by `type`:
 *
 * - `connection_opened`, `connection_closed`: a connection was opened, or ended for `reason`.
 * - `agent_closed`: an agent exceeded `cancelTimeoutMs` (`frozen`) or `maxUnattendedMs` (`unattended`), or
 *   made room for another (`evicted`). `connectionId` is the connection that started the agent.
 * - `agent_error`: an agent's output failed with `error`, for example because `spawnAgent` did not find the command.
 * - `stream_detached`, `stream_reclaimed`, `stream_replaced`: a client disconnected from a stream, reconnected in time,
 *   or opened it again while it was still connected.
 * - `session_expired`: an HTTP client did not open or resume a session's stream in time.
 * - `session_closed`: a session's HTTP stream ended. `reason` is omitted if the client had closed the session, had only
 *   inspected it, or had failed to open it.
 * - `invalid_last_event_id`: a GET had an invalid cursor. `value` is truncated and has no control characters.
 * - `permission_timeout`: no client responded within `permissionTimeoutMs`.
 * - `open_timeout`: an agent did not open or close a session within `openTimeoutMs`.
 * - `message_dropped`: an agent's message was invalid, responded to no request or could reach no client, or a
 *   message was nested too deeply.
 * - `callback_error`: `authorize` or `connectAgent` threw `error`, or `connectAgent` returned no usable streams.
 */
export type AcpDiagnostic =
  | { readonly type: 'connection_opened'; readonly connectionId: string }
  | { readonly type: 'connection_closed'; readonly connectionId: string; readonly reason: ConnectionEnd }
  | {
      readonly type: 'agent_closed'
      readonly connectionId: string
      readonly reason: 'frozen' | 'unattended' | 'evicted'
    }
  | { readonly type: 'agent_error'; readonly connectionId: string; readonly error: unknown }
  | ({ readonly type: 'stream_detached' | 'stream_reclaimed' | 'stream_replaced' } & OfStream)
  | ({ readonly type: 'session_expired' } & OfStream)
  | ({ readonly type: 'session_closed'; readonly reason?: string } & OfStream)
  | ({ readonly type: 'invalid_last_event_id'; readonly value: string } & OfStream)
  | ({ readonly type: 'permission_timeout' | 'open_timeout' } & OfStream)
  | ({ readonly type: 'message_dropped' } & OfStream)
  | { readonly type: 'callback_error'; readonly error: unknown }
