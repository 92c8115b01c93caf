/* The ACP client over HTTP. */

import { checkUrl } from '../../../client/internal.ts'
import { type OptionRules, readOptions } from '../../../util/read-options.ts'
import { AcpClient, type AcpClientStream } from './client.ts'
import { httpTransport } from './http-transport.ts'
import { type AcpHttpStreamOptions, clientSettings, SHARED_RULES } from './options.ts'

// Bundlers cannot drop an object with a spread.
const HTTP_RULES = /* @__PURE__ */ Object.assign({}, SHARED_RULES, {
  fetch: { type: 'function' },
  credentials: { type: 'string' },
  maxBufferSize: {},
} as const) satisfies OptionRules<AcpHttpStreamOptions>

/**
 * The client for {@link createAcpBridge}. Use it with `client().connect(stream)` from `@agentclientprotocol/sdk` or any
 * JSON-RPC client. The first message must be `initialize`.
 *
 * - Connection and session streams resume automatically after any disconnect. Messages arrive once and in stream order.
 *   A response follows everything sent before it, so the response to `session/load` or `session/resume` follows the history.
 *   One `_resumable_bus/state_resync_required` notification reports messages that are no longer retained.
 * - `write` retries until the server acknowledges the message, then resolves. The server deduplicates requests and
 *   responses; a notification may arrive twice. `initialize` is retried only if it was definitely never sent, which
 *   browsers do not report.
 * - If the server has lost the connection or a session, the client reopens it and emits
 *   `_resumable_bus/state_resync_required`: load the session again. The reason is `session_reopened`, or `reopen_failed`
 *   if the session is unavailable for now. `_resumable_bus/session_expired` reports a session that the agent no longer
 *   has, or refuses after a logout. Requests whose response was lost fail with `data.code` set to `connection_lost` or
 *   `session_expired`, and are never sent again.
 * - If a session reopens in another mode than a user chose, the waiting prompts, or else the next one, fail with `data.code` set
 *   to `reopen_failed`. A repeated prompt runs in the new mode.
 * - A `session/cancel` is sent again after such a loss. If it would stop a newer prompt, the bridge drops it and sends
 *   `_resumable_bus/cancel_dropped`.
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
  const checked = readOptions(options, HTTP_RULES)
  const settings = clientSettings(checkUrl(url, checked.fetch), checked)
  return new AcpClient(settings, httpTransport(settings)).stream
}
