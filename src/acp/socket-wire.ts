/*
 * ACP over WebSocket: one JSON-RPC message in each text frame, as `@agentclientprotocol/sdk` has it. Between two ends of this
 * package, the messages also survive the end of a socket:
 *
 * ```text
 * client   initialize, with _meta: { "resumable-bus": { "resume": 1 } }
 * bridge   its result, with _meta: { "resumable-bus": { "resume": "<id>", "heartbeatMs": 8000 } }
 *          and from then on, at the top of every message: "cursor", and "received", the number of client messages so far
 *   x      the socket is cut
 * client   on a new socket: _resumable_bus/resume { "resume": "<id>", "cursor": <the last one> }
 * bridge   result { "received": 12 }, then its messages after the cursor
 * client   its messages after the twelfth
 * ```
 *
 * The id is that of the connection. It is a secret, like `Acp-Connection-Id` over HTTP.
 *
 * `received` counts the messages of the client after `initialize`, without its requests to resume. An end that does not know all
 * this leaves `_meta` alone, and the socket is plain ACP.
 */

import { type Message, OWN_METHODS } from './messages.ts'

/** Asks for the rest of a connection, as the first message on a new socket. */
export const RESUME_METHOD = `${OWN_METHODS}resume`

/** Shows on an idle socket that the connection is alive. It is for the other end itself, not for its user. */
export const HEARTBEAT_METHOD = `${OWN_METHODS}heartbeat`

/** The last message of a bridge: the connection is over. */
export const LAST_METHOD = `${OWN_METHODS}stream_error`

/** A message of a bridge on a socket that can be resumed. */
export interface BridgeFrame extends Message {
  readonly cursor?: unknown
  readonly received?: unknown
}
