/* The beginning of a WebSocket: its first message says which connection it belongs to. */

import { onAbort } from '../../util/on-abort.ts'
import { after } from '../../util/timer.ts'
import { limitDepth } from '../depth-limit.ts'
import { termsIn } from '../initialize-terms.ts'
import { isRequest, type Message } from '../messages.ts'
import { RESUME_METHOD } from '../socket-wire.ts'
import { NOT_INITIALIZED } from '../wire.ts'
import type { BridgeSettings } from './options.ts'
import { CLOSE, ServerSocket, type ServerWebSocket } from './socket.ts'
import type { SocketConnection } from './socket-connection.ts'

/** The bridge, as a new socket sees it. */
export interface SocketHost {
  readonly settings: BridgeSettings
  /** Aborts when the bridge is closed. */
  readonly signal: AbortSignal
  /** Whether there is room for another connection. There may have been when the socket was opened. */
  hasRoom(): boolean
  /** A new connection, or undefined if there is no room for its agent. `canResume`: its client knows how to come back. */
  connect(initialize: Message, canResume: boolean): SocketConnection | undefined
  /** The connection with this id, if the client may resume it. */
  find(id: unknown): SocketConnection | undefined
}

export const TOO_MANY_CONNECTIONS = 'Too many connections'
export const TOO_MANY_AGENTS = 'Too many agents'
const NO_INITIALIZE = 'First message must be initialize'

/** Rejects if the first message has values that cannot be used, like an object that cannot be made a text. */
export async function serveSocket(webSocket: ServerWebSocket, host: SocketHost): Promise<void> {
  const { limits, connectionGraceMs } = host.settings
  const socket = new ServerSocket(webSocket, limits)
  const stopTimer = after(connectionGraceMs, () => socket.close(CLOSE.protocolError, NO_INITIALIZE))
  const forgetBridge = onAbort(host.signal, () => socket.close(CLOSE.interrupted))
  const first = await socket.next()
  stopTimer()
  forgetBridge()
  if (!first || host.signal.aborted) return
  if (!limitDepth(first, (error) => socket.send(error))) return socket.close(CLOSE.tooLarge, 'too_deep')
  if (first.method === RESUME_METHOD) {
    const { resume } = (first.params ?? {}) as { resume?: unknown }
    if (!host.find(resume)?.resume(first, socket)) socket.fail(first.id, 'Unknown connection')
  } else if (first.method === 'initialize' && isRequest(first) && first.id !== null) {
    if (host.hasRoom()) await initialize(first, socket, host)
    else socket.close(CLOSE.tryLater, TOO_MANY_CONNECTIONS)
  } else socket.close(CLOSE.protocolError, NO_INITIALIZE)
}

async function initialize(first: Message, socket: ServerSocket, host: SocketHost): Promise<void> {
  const connection = host.connect(first, termsIn(first.params)?.resume === 1)
  if (!connection) return socket.close(CLOSE.tryLater, TOO_MANY_AGENTS)
  try {
    await connection.initialize(first, socket)
  } catch {
    socket.fail(first.id, NOT_INITIALIZED)
    connection.close('not_initialized')
  }
}
