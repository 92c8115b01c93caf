/** The client of ACP over HTTP. */

import { checkUrl } from '../../client/internal.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../internal/misspelled-options.ts'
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
 * The client side of {@link createAcpBridge}, for `client().connect(stream)` of `@agentclientprotocol/sdk` or anything else
 * that speaks JSON-RPC. The first message must be `initialize`.
 *
 * - The connection's stream and those of its sessions resume by themselves after any cut, from the first message on. Each message
 *   comes once and in the order of its stream, and an answer comes after everything that was sent before it: so the answer to
 *   `session/load` comes after the history. Messages that have left the server's ring are announced by one notification
 *   `_resumable_bus/state_resync_required`.
 * - `write` resolves when the server has the message. Until then it is sent again, also when the answer to it was cut off. The
 *   server runs requests and answers once; a notification may arrive twice. `initialize` is sent again only where it surely
 *   never left, which browsers do not report.
 * - If the server has forgotten the connection or a session, the client opens them again, and announces by
 *   `_resumable_bus/state_resync_required` with the reason `session_reopened` that the session is to be loaded. A session that the
 *   agent cannot open again is named by `_resumable_bus/session_expired`. Requests whose answer is lost get an error with the
 *   `data.code` `connection_lost` or `session_expired`.
 * - A request that the server refuses is answered with an error of `data: { status, body }`. 401 and 403 fail both ends of the
 *   stream with an `AcpClientError` that says what to do, and so does any other refusal of a message for which nobody waits.
 * - The server is always read, however slowly `readable` is. What was not read is kept in memory.
 *
 * Closing or aborting either end, or the option `signal`, ends the connection (DELETE) and all its streams.
 *
 * @throws TypeError or RangeError naming the option.
 */
export function createAcpHttpStream(url: string | URL, options: AcpHttpStreamOptions = {}): AcpClientStream {
  warnOfMisspelledOptions(options, HTTP_OPTIONS)
  const settings = checkClientOptions(checkUrl(url, options.fetch), options)
  return new AcpClient(settings, httpWire(settings)).stream
}
