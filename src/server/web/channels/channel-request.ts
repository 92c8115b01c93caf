/* From a request for channels to its response. */

import { CHANNELS_PARAM, type ChannelEntry, MAX_CHANNEL_NAME_LENGTH } from '../../../protocol/channels.ts'
import type { ErrorCode } from '../../../util/error-code.ts'
import type { CodedError } from '../../../util/errors.ts'
import { readText } from '../../stream/read-text.ts'
import type { Bytes } from '../feed/encoder.ts'
import type { SseRequest } from '../request.ts'
import { headAnswer, type SseAnswer, streamAnswer } from '../responses/answer.ts'
import { reconnects } from '../responses/login-check.ts'
import { type ChannelResolver, checkEndpoint, type ServeChannelsOptions } from './channel-options.ts'
import { Multiplexer } from './multiplexer.ts'

/** A body may have this much for each allowed channel, and at least 1 MiB. */
const BODY_BYTES_PER_CHANNEL = 1024

class BadRequest extends Error implements CodedError {
  readonly status: number
  readonly code: ErrorCode

  constructor(message: string, code: ErrorCode = 'invalid_channels', status = 400) {
    super(message)
    this.code = code
    this.status = status
  }
}

/**
 * Returns a promise only if the list of channels is in the body. Throws `TypeError` or `RangeError` for an invalid argument.
 * `withBody` returns undefined if the body cannot be read.
 */
export function answerChannels(
  resolve: ChannelResolver,
  request: SseRequest,
  withBody: () => Request | undefined,
  options: ServeChannelsOptions,
  bytes: Bytes,
): SseAnswer | Promise<SseAnswer> {
  const { endpoint, headers } = checkEndpoint(resolve, options)
  if (request.method === 'HEAD' || request.method === 'OPTIONS') {
    return headAnswer(request, headers, 'last-event-id, content-type')
  }

  const refuse = ({ status, code, message }: BadRequest): SseAnswer => {
    headers.set('content-type', 'application/json')
    return { status, headers, body: bytes.encode(JSON.stringify({ code, error: message })) }
  }
  const respond = (list: string | null | BadRequest): SseAnswer => {
    const entries = list instanceof BadRequest ? list : parseEntries(list, endpoint.maxChannels)
    if (entries instanceof BadRequest) return refuse(entries)
    const { pollMs } = request
    const { pump } = new Multiplexer(endpoint, entries, pollMs, bytes)
    // A POST only carries a long list.
    if (reconnects(request, true)) pump.onLogin()
    return {
      ...streamAnswer(request, headers, pump, pollMs),
      setback: endpoint.settings.signal?.aborted ? 'unavailable' : undefined,
    }
  }
  if (request.method !== 'POST') return respond(request.query.get(CHANNELS_PARAM))
  return readBody(withBody(), Math.max(endpoint.maxChannels * BODY_BYTES_PER_CHANNEL, 2 ** 20)).then(respond)
}

async function readBody(request: Request | undefined, maxBytes: number): Promise<string | BadRequest> {
  // The client may have gone, or the body was read before.
  const text = await readText(request, maxBytes).catch(() => '')
  if (text === undefined)
    return new BadRequest(`the list of channels exceeds ${maxBytes} bytes`, 'request_too_large', 413)
  return text || new BadRequest('the body must list the channels, but it is empty or was already consumed')
}

export function parseEntries(list: string | null, maxChannels: number): readonly ChannelEntry[] | BadRequest {
  if (list === null)
    return new BadRequest('the request lists no channels: read this URL with connectChannels')
  let entries: unknown
  try {
    entries = JSON.parse(list)
  } catch {
    return new BadRequest('the list of channels is not JSON')
  }
  if (!Array.isArray(entries) || entries.length === 0) {
    return new BadRequest('the list of channels must be a non-empty array')
  }
  if (entries.length > maxChannels) {
    const message = `the request lists ${entries.length} channels, but maxChannels is ${maxChannels}`
    return new BadRequest(message, 'too_many_channels')
  }
  const invalid = entries.findIndex((entry) => !isEntry(entry))
  if (invalid < 0) return entries
  return new BadRequest(
    `channel ${invalid} must be [name, cursor], with a name of 1 to ${MAX_CHANNEL_NAME_LENGTH} characters`,
  )
}

function isEntry(entry: unknown): boolean {
  if (!Array.isArray(entry)) return false
  const [name, cursor = '', wantsEphemeral = false, patienceMs = 0] = entry
  const isName = typeof name === 'string' && name.length > 0 && name.length <= MAX_CHANNEL_NAME_LENGTH
  return (
    isName &&
    typeof cursor === 'string' &&
    typeof wantsEphemeral === 'boolean' &&
    typeof patienceMs === 'number'
  )
}
