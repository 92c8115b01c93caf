/* The ACP client over WebSocket. */

import type { SseOptions } from '../../../client/internal.ts'
import { check } from '../../../util/check.ts'
import { invalidArgument } from '../../../util/errors.ts'
import { type OptionRules, readOptions } from '../../../util/read-options.ts'
import { AcpClient, type AcpClientStream } from './client.ts'
import { type AcpHttpStreamOptions, clientSettings, SHARED_RULES } from './options.ts'
import type { WebSocketConstructor } from './socket.ts'
import { ClientSocketTransport } from './socket-transport.ts'

/** The options of `createAcpWebSocketStream`. Those shared with `createAcpHttpStream` have the same meaning. */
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
    | 'onOpen'
    | 'onRetry'
    | 'onError'
    | 'state'
  > {
  /** The class that opens the sockets. Default: the global `WebSocket`. */
  WebSocket?: WebSocketConstructor | undefined
  /**
   * Handshake headers, or a function called before each handshake. Browsers cannot set them; authenticate with a cookie
   * or query parameter instead.
   */
  headers?: SseOptions['headers']
}

// Bundlers cannot drop an object with a spread.
const SOCKET_RULES = /* @__PURE__ */ Object.assign({}, SHARED_RULES, {
  WebSocket: { type: 'function' },
} as const) satisfies OptionRules<AcpWebSocketStreamOptions>

/**
 * ACP over WebSocket, as a replacement for {@link createAcpHttpStream} or the SDK's `createWebSocketStream`. One socket
 * carries all sessions. `url` may start with `http` or `ws`. The first message must be `initialize`.
 *
 * - With {@link createAcpBridge}, it has the same guarantees and notifications as {@link createAcpHttpStream}: sessions
 *   are restored after disconnects, bridge restarts and long periods offline.
 * - With other servers it is plain ACP, and the stream ends when the socket closes.
 * - If the server cannot be reached at first, `initialize` fails without waiting for it.
 * - If the bridge's `authorize` refuses a socket, the stream fails with the code `unauthorized` or `forbidden`.
 * - `write` waits for an open socket and resolves when it accepts the message.
 * - Binary frames are ignored.
 *
 * Closing or aborting either side, or aborting `signal`, closes the connection.
 *
 * @throws TypeError or RangeError with the code `invalid_argument` for an invalid option.
 * @example
 * ```ts
 * import { client, PROTOCOL_VERSION } from '@agentclientprotocol/sdk'
 * import { createAcpWebSocketStream } from 'resumable-bus/acp'
 *
 * const stream = createAcpWebSocketStream('wss://example.com/acp')
 * const { agent } = client().connect(stream)
 * await agent.request('initialize', { protocolVersion: PROTOCOL_VERSION, clientCapabilities: {} })
 * ```
 */
export function createAcpWebSocketStream(
  url: string | URL,
  options: AcpWebSocketStreamOptions = {},
): AcpClientStream {
  const checked = readOptions(options, SOCKET_RULES)
  const settings = clientSettings(socketUrl(url), checked)
  const WebSocket = checked.WebSocket ?? globalThis.WebSocket
  if (!WebSocket)
    throw invalidArgument(
      'WebSocket: not available on this platform. Pass the WebSocket class from the ws package',
    )
  return new AcpClient(settings, new ClientSocketTransport(settings, WebSocket as WebSocketConstructor))
    .stream
}

/** The address of the same endpoint for a WebSocket. The error does not show the URL, which may hold a password. */
function socketUrl(url: string | URL): string {
  const text = check('url', typeof url === 'object' ? url?.href : url, 'string or URL')
  let absolute: URL
  try {
    absolute = new URL(text, globalThis.location?.href)
  } catch {
    throw invalidArgument('url must be absolute outside browsers')
  }
  // React Native's URL has no setters for these parts.
  return absolute.href.replace(/^http/, 'ws').replace(/#.*/, '')
}
