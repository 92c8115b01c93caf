/**
 * From a request to its answer: the cursor that the client brought, and what the bus can give it. Knows neither a `Response`
 * nor a server.
 */

import { checkAgainst, hooksOf } from '../core/bus-hooks.ts'
import { resyncFor } from '../core/replay.ts'
import type { BusLike, ReplayComplete } from '../index.ts'
import { type Cursor, parseCursor } from '../last-event-id/index.ts'
import type { BytePump, EndReason } from '../stream/byte-pump.ts'
import { warnOfMisspelledOptions } from '../util/misspelled-options.ts'
import { callUser } from './call-user.ts'
import { type Bytes, errorFrame, FrameEncoder } from './encoder.ts'
import { type ClientCursor, EventStream } from './event-stream.ts'
import {
  checkServerOptions,
  retryBlock,
  type SseStreamOptions,
  STREAM_OPTIONS,
  type StreamSettings,
} from './options.ts'
import { cursorOnBus } from './view.ts'

interface SseRequest {
  readonly method?: string | undefined
  readonly url?: string | undefined
}

export interface SseAnswer {
  readonly status: number
  readonly headers: Headers
  readonly stream?: BytePump
  /** The whole body, if there is a reason to tell instead of a stream. */
  readonly body?: Uint8Array | undefined
}

const LIMIT = { code: 'subscriber_limit_exceeded', error: 'too many subscribers' }

/**
 * Subscribes before anything is sent, if the request gets a stream. `lastEventId` is the header as it came. Throws
 * `TypeError` or `RangeError` naming a bad option; then nothing was subscribed.
 */
export function answerSse(
  bus: BusLike,
  request: SseRequest,
  lastEventId: unknown,
  options: SseStreamOptions,
  bytes: Bytes,
): SseAnswer {
  warnOfMisspelledOptions(options, STREAM_OPTIONS)
  const { settings, headers } = checkServerOptions(options)
  const { signal, from, filter, warnings, label, maxQueuedBytes } = options
  const { client, queueSize } = readQuery(request.url, lastEventId, bus.epoch, options)
  const { cursor } = client
  const sentCursor = cursor !== undefined || client.invalid !== undefined
  const isBad = queueSize !== null && !isQueueSize(queueSize)
  const hasNoBody = request.method === 'HEAD' || request.method === 'OPTIONS'
  const isComplete = hasNothingFor(bus, client, options, settings)

  const maxQueued = queueSize === null || isBad ? options.maxQueued : +queueSize
  const subscribeOptions = { filter, warnings, label, from, maxQueued, maxQueuedBytes }
  // `subscribe` checks its options. A request that does not come to it, or not with all of them, has them checked here.
  const skipsSubscribe =
    hasNoBody || isBad || isComplete || signal?.aborted || (sentCursor && from !== undefined)
  if (skipsSubscribe || (settings.snapshot && filter)) checkAgainst(bus, subscribeOptions)
  if (hasNoBody) return headAnswer(request, headers)

  /** `why` is written after `retry:` if it is `{ code, error }`. */
  const withoutStream = (status: number, reason: EndReason, retry = '', why?: unknown): SseAnswer => {
    const frame = errorFrame(why)
    const text = frame ? new FrameEncoder(hooksOf(bus), settings, bytes).control(frame) : ''
    const body = bytes.encode(retry + text)
    const closed = { reason, frames: text ? 1 : 0, bytes: body.length, lastId: undefined }
    callUser(bus, options.onClose, closed)
    if (status === 200) return { status, headers, body }
    headers.delete('content-type')
    return { status, headers }
  }
  if (isBad) return withoutStream(400, 'error')
  if (isComplete) return withoutStream(204, 'ended')
  if (signal?.aborted) return withoutStream(200, 'aborted', retryBlock(options.retryMs), signal.reason)
  const resume = sentCursor && { from: undefined, lastEventId: cursor?.id, epoch: cursor?.epoch }
  try {
    const plan = { ...subscribeOptions, ...resume }
    const { pump } = new EventStream(bus, plan, client, settings, bytes)
    return { status: 200, headers, stream: pump }
  } catch (error) {
    if ((error as { code?: unknown } | null)?.code !== LIMIT.code) throw error
    // After about 15 s: later than those who lost a connection, and not all at once.
    if (options.onLimit !== 'status') {
      return withoutStream(200, 'limit', retryBlock([13_000, 17_000]), LIMIT)
    }
    headers.set('retry-after', '15')
    return withoutStream(503, 'limit')
  }
}

/** The answer to a request for the stream of a transport. */
export function answerTransport(
  request: SseRequest,
  { headers, stream }: { readonly headers: Headers; readonly stream: BytePump },
): SseAnswer {
  if (request.method !== 'HEAD' && request.method !== 'OPTIONS') return { status: 200, headers, stream }
  stream.onClosed()
  return headAnswer(request, headers)
}

/**
 * The answer to HEAD and OPTIONS. Browsers send OPTIONS before a page of another origin may send its cursor in the header. This
 * allows the header. The origin is allowed, or not, by the option `headers`.
 */
function headAnswer({ method }: SseRequest, headers: Headers): SseAnswer {
  if (method === 'HEAD') return { status: 200, headers }
  const allowed = 'access-control-allow-headers'
  headers.delete('content-type')
  headers.set('allow', 'GET, HEAD, POST, OPTIONS')
  if (!headers.has(allowed)) headers.set(allowed, 'last-event-id')
  return { status: 204, headers }
}

/** The cursor and the queue size that the client asks for. The header wins, even an invalid one. */
function readQuery(
  url: string | undefined,
  lastEventId: unknown,
  epoch: string,
  { lastEventIdParam = 'lastEventId', maxQueuedParam, view }: SseStreamOptions,
): { client: ClientCursor; queueSize: string | null } {
  const query = new URLSearchParams(url?.replace(/#.*/s, '').replace(/^[^?]*/, ''))
  let invalid: string | undefined
  const sent = parseCursor(lastEventId || query.get(lastEventIdParam), (value) => {
    invalid = value
  })
  const cursor = sent && view !== undefined ? cursorOnBus(sent, epoch, view) : sent
  const queueSize = maxQueuedParam === undefined ? null : query.get(maxQueuedParam)
  return { client: { cursor, invalid }, queueSize }
}

/** Whether a client may ask for a queue of this size. */
function isQueueSize(text: string): boolean {
  return /^\d+$/.test(text) && +text >= 16 && +text <= 2048
}

/** The bus has ended, and all that it would still give this client is the end. */
function hasNothingFor(
  bus: BusLike,
  { cursor, invalid }: ClientCursor,
  options: SseStreamOptions,
  settings: StreamSettings,
): boolean {
  if (!bus.ended || bus.closed) return false
  if (cursor?.id === bus.lastEventId && (cursor.epoch ?? bus.epoch) === bus.epoch) return true
  // With cursor blocks, the client's cursor comes to the last event in any case. Without them, it may stay where it is, and an
  // `EventSource` would ask again for ever.
  const hasCursorBlocks = settings.cursor !== false && settings.cursorBlocks
  return !hasCursorBlocks && invalid === undefined && getsNoEvent(bus, cursor, options)
}

function getsNoEvent(
  bus: BusLike,
  cursor: Cursor | undefined,
  { from, filter, snapshot }: SseStreamOptions,
): boolean {
  if (!cursor) return from === undefined && snapshot === undefined
  const { id, epoch = bus.epoch } = cursor
  if (resyncFor(id, epoch, bus)) return false
  const replay = bus.subscribe({ lastEventId: id, filter })
  const frame = replay.tryNext()
  void replay.return()
  return frame?.type === 'replay_complete' && (frame as ReplayComplete).data.replayedCount === 0
}
