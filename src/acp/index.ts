/*
 * The Agent Client Protocol over Streamable HTTP and WebSockets, with connections that survive disconnects: {@link createAcpBridge} for
 * the server, {@link createAcpHttpStream} and {@link createAcpWebSocketStream} for the client. All speak the wire of
 * `@agentclientprotocol/sdk` 2.12, and work with it or without it.
 *
 * Not supported: the resume of ACP's protocol version 2.
 *
 * - `client`: the client. One pair of message streams (client.ts), over either wire.
 * - `bridge`: the doors, and the connections of clients. What they are sent is kept for them in streams (stream.ts).
 * - `agent`: the agents, and what the clients of one share (sessions.ts). It knows clients only by client-connection.ts.
 */

export type { AgentContext } from './agent/settings.ts'
export { type AcpBridge, type AcpBridgeStats, createAcpBridge } from './bridge/bridge.ts'
export type { AcpBridgeOptions, AcpLimits } from './bridge/options.ts'
export type { ServerWebSocket } from './bridge/socket.ts'
export type { AcpClientStream } from './client/client.ts'
export { AcpClientError } from './client/errors.ts'
export { createAcpHttpStream } from './client/http-stream.ts'
export type { AcpHttpStreamOptions } from './client/options.ts'
export type { PageStorage } from './client/saved-state.ts'
export type { ClientWebSocket, WebSocketConstructor } from './client/socket.ts'
export { type AcpWebSocketStreamOptions, createAcpWebSocketStream } from './client/socket-stream.ts'
export type { AcpDiagnostic, ConnectionEnd } from './diagnostics.ts'
export type { MessageStream } from './messages.ts'
