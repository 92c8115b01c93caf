/** ACP over WebSocket: the same client as over HTTP, on another wire. */

import type { SseOptions } from '../../client/internal.ts'
import { check, option } from '../../internal/check.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../internal/misspelled-options.ts'
import { AcpClient, type AcpClientStream } from './client.ts'
import { type AcpHttpStreamOptions, checkClientOptions } from './options.ts'
import type { WebSocketConstructor } from './socket.ts'
import { SocketWire } from './socket-connection.ts'

/** Options that `createAcpHttpStream` has, too, mean the same here. */
export interface AcpWebSocketStreamOptions
  extends Pick<
    AcpHttpStreamOptions,
    | 'signal'
    | 'retryMs'
    | 'maxRetryMs'
    | 'maxRetries'
    | 'connectTimeoutMs'
    | 'idleTimeoutMs'
    | 'notFoundGraceMs'
    | 'onRetry'
    | 'onError'
    | 'state'
  > {
  /** Default: the platform's. Node has one from version 22 on, and before that the `WebSocket` of `ws` does. */
  WebSocket?: WebSocketConstructor | undefined
  /**
   * The headers of every handshake, or a function that is asked for them before each one. A browser sends none: there a cookie
   * or the query of the URL says who the user is.
   */
  headers?: SseOptions['headers']
}

const SOCKET_OPTIONS: OptionNames<AcpWebSocketStreamOptions> = {
  headers: true,
  signal: true,
  state: true,
  retryMs: true,
  maxRetryMs: true,
  maxRetries: true,
  connectTimeoutMs: true,
  idleTimeoutMs: true,
  notFoundGraceMs: true,
  onRetry: true,
  onError: true,
  WebSocket: true,
}

/**
 * ACP over WebSocket, in the place of {@link createAcpHttpStream} or of the SDK's `createWebSocketStream`. One socket carries all
 * sessions. `url` may begin with `http` or `ws`. The first message must be `initialize`.
 *
 * - With {@link createAcpBridge}, it keeps all that {@link createAcpHttpStream} promises: cuts, restarts of the bridge and long
 *   absences end in the sessions that the user had, and are announced in the same way.
 * - With any other server it is plain ACP: the stream is over when its socket is.
 * - If the first socket cannot be opened, `initialize` fails. It is not tried again, since a browser does not tell whether the server
 *   is away or refuses the client.
 * - `write` resolves when a socket has taken the message. While there is none, it waits.
 *
 * Closing or aborting either end, or the option `signal`, ends the connection.
 *
 * @throws TypeError or RangeError naming the option.
 */
export function createAcpWebSocketStream(
  url: string | URL,
  options: AcpWebSocketStreamOptions = {},
): AcpClientStream {
  warnOfMisspelledOptions(options, SOCKET_OPTIONS)
  const settings = checkClientOptions(socketUrl(url), options)
  const WebSocket = option(options, 'WebSocket', 'function') ?? globalThis.WebSocket
  if (!WebSocket)
    throw new TypeError(
      'WebSocket: not available on this platform. Pass the WebSocket class from the ws package',
    )
  return new AcpClient(settings, new SocketWire(settings, WebSocket as WebSocketConstructor)).stream
}

/** The address of the same endpoint for a WebSocket. The error does not show the URL, which may hold a password. */
function socketUrl(url: string | URL): string {
  const text = check('url', typeof url === 'object' ? url?.href : url, 'string or URL')
  let absolute: URL
  try {
    absolute = new URL(text, globalThis.location?.href)
  } catch {
    throw new TypeError('url must be absolute outside browsers')
  }
  // React Native's URL has no setters for these parts.
  return absolute.href.replace(/^http/, 'ws').replace(/#.*/, '')
}
