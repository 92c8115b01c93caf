/* The client of ACP over HTTP. */

import { checkUrl } from '../../client/internal.ts'
import { check } from '../../util/check.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../util/misspelled-options.ts'
import { AcpClient, type AcpClientStream } from './client.ts'
import { httpWire } from './http-connection.ts'
import { type AcpHttpStreamOptions, checkClientOptions } from './options.ts'

const HTTP_OPTIONS: OptionNames<AcpHttpStreamOptions> = {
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
  fetch: true,
  credentials: true,
  maxBufferSize: true,
}

/**
 * The client for {@link createAcpBridge}. Use it with `client().connect(stream)` from `@agentclientprotocol/sdk` or any
 * JSON-RPC client. The first message must be `initialize`.
 *
 * - Connection and session streams resume automatically after any disconnect. Messages arrive once and in stream order.
 *   A response follows everything sent before it, so the `session/load` response follows the history. One
 *   `_resumable_bus/state_resync_required` notification reports messages that are no longer retained.
 * - `write` retries until the server acknowledges the message, then resolves. The server deduplicates requests and
 *   responses; a notification may arrive twice. `initialize` is retried only if it was definitely never sent, which
 *   browsers do not report.
 * - If the server has lost the connection or a session, the client reopens it and emits
 *   `_resumable_bus/state_resync_required` with the reason `session_reopened`: load the session again.
 *   `_resumable_bus/session_expired` reports a session that cannot be reopened. Requests whose response was lost fail
 *   with `data.code` set to `connection_lost` or `session_expired`.
 * - A request that the server rejects fails with `data: { status, body }`. A 401 or 403 fails both sides of the stream
 *   with an `AcpClientError`, as does any rejection of a message that expects no response.
 * - `readable` applies no backpressure to the server. Unread messages are buffered in memory.
 *
 * Closing or aborting either side, or aborting `signal`, closes the connection (DELETE) and all its streams.
 *
 * @throws TypeError or RangeError with the code `invalid_argument` for an invalid option.
 * @example
 * ```ts
 * import { client, PROTOCOL_VERSION } from '@agentclientprotocol/sdk'
 * import { createAcpHttpStream } from 'resumable-bus/acp'
 *
 * const stream = createAcpHttpStream('https://example.com/acp', { headers: { authorization: 'Bearer token' } })
 * const app = client().onNotification('session/update', ({ params }) => console.log(params.update))
 * const { agent } = app.connect(stream)
 *
 * await agent.request('initialize', { protocolVersion: PROTOCOL_VERSION, clientCapabilities: {} })
 * const { sessionId } = await agent.request('session/new', { cwd: '/project', mcpServers: [] })
 * await agent.request('session/prompt', { sessionId, prompt: [{ type: 'text', text: 'Hello' }] })
 * ```
 */
export function createAcpHttpStream(url: string | URL, options: AcpHttpStreamOptions = {}): AcpClientStream {
  warnOfMisspelledOptions(check('options', options, 'object'), HTTP_OPTIONS)
  const settings = checkClientOptions(checkUrl(url, options.fetch), options)
  return new AcpClient(settings, httpWire(settings)).stream
}
