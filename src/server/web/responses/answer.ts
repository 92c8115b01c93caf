/*
 * From a request to its answer: the cursor that the client brought, and what the bus can give it. Knows neither a `Response`
 * nor a server.
 */

import { checkAgainst, hubOf } from '../../../bus-internals/hub-of.ts'
import type { BusLike, SubscribeOptions } from '../../../core/api/bus-like.ts'
import type { ReplayComplete } from '../../../core/api/event.ts'
import { resyncFor } from '../../../core/api/resuming.ts'
import { EPHEMERAL_PARAM } from '../../../protocol/stream-params.ts'
import { hasCode } from '../../../util/errors.ts'
import { warnOfIgnoredStart } from '../../../util/ignored-start.ts'
import { optionOf } from '../../../util/instance-options.ts'
import type { Cursor } from '../../../wire/last-event-id/index.ts'
import type { BytePump, EndReason } from '../../stream/byte-pump.ts'
import type { Setback } from '../../stream/setback.ts'
import { retryBlock } from '../blocks.ts'
import { type Bytes, errorFrame, FrameEncoder } from '../feed/encoder.ts'
import { checkServerOptions, type SseStreamOptions, type StreamSettings } from '../options.ts'
import { readClientCursor, type SseRequest, type StreamClient } from '../request.ts'
import { callUser } from './call-user.ts'
import { EventStream } from './event-stream.ts'
import { reconnects } from './login-check.ts'
import { createPump } from './poll.ts'

export interface SseAnswer {
  readonly status: number
  readonly headers: Headers
  readonly stream?: BytePump
  /** The whole body, if there is a reason to tell instead of a stream. */
  readonly body?: Uint8Array | undefined
  /** Like `BytePump.sendAway`, for a response that ends right away, and so can announce it in its head. */
  readonly setback?: Setback | undefined
}

/** A drain aborts the signal for good, and a shutdown closes the bus. */
const SETBACKS: Partial<Record<EndReason, Setback>> = {
  aborted: 'unavailable',
  closed: 'unavailable',
  limit: 'failed',
}

export const LIMIT = { code: 'subscriber_limit_exceeded', error: 'too many subscribers' } as const

/**
 * Subscribes before anything is sent, if the request gets a stream. Throws `TypeError` or `RangeError` naming a bad
 * option; then nothing was subscribed.
 */
export function answerSse(
  bus: BusLike,
  request: SseRequest,
  options: SseStreamOptions,
  bytes: Bytes,
): SseAnswer {
  const { settings, headers } = checkServerOptions(options)
  warnOfIgnoredStart(
    options,
    'an SSE route',
    ['from'],
    'It resumes from the cursor of the request. For a new client, pass from instead',
  )
  const { signal, from, filter, lastEventIdParam, maxQueuedParam } = options
  const lastEventId = request.cursor(lastEventIdParam)
  // Without cursor blocks, a client could miss the events between two polls.
  const pollMs = settings.cursor && settings.cursorBlocks ? request.pollMs : undefined
  const client = {
    isPoll: pollMs !== undefined,
    wantsEphemeral: request.param(EPHEMERAL_PARAM) === '1',
    ...readClientCursor(lastEventId, bus.epoch, options.view),
  }
  const queueSize = maxQueuedParam === undefined ? null : request.query.get(maxQueuedParam)
  const isBad = queueSize !== null && !isQueueSize(queueSize)
  const hasNoBody = request.method === 'HEAD' || request.method === 'OPTIONS'
  const isComplete = hasNothingFor(bus, client, settings)

  const maxQueued = queueSize === null || isBad ? options.maxQueued : +queueSize
  const subscribeOptions = { ...subscribeOptionsOf(client, options), maxQueued }
  // `subscribe` checks its options. A request that does not come to it, or not with all of them, has them checked here.
  const skipsSubscribe = hasNoBody || isBad || isComplete || signal?.aborted || from !== subscribeOptions.from
  if (skipsSubscribe || (settings.snapshot && filter)) {
    checkAgainst(bus, { ...subscribeOptions, lastEventId: undefined, from })
  }
  if (hasNoBody) return headAnswer(request, headers)

  /** `why` is written after `retry:` if it is `{ code, error }`. */
  const withoutStream = (status: number, reason: EndReason, retry = '', why?: unknown): SseAnswer => {
    const frame = errorFrame(why)
    const text = frame ? new FrameEncoder(hubOf(bus), settings, bytes).control(frame) : ''
    const body = bytes.encode(retry + text)
    const closed = { reason, frames: text ? 1 : 0, bytes: body.length, lastId: undefined }
    callUser(bus, settings.onClose, closed)
    const setback = SETBACKS[reason]
    if (status === 200) return { status, headers, body, setback }
    headers.delete('content-type')
    return { status, headers, setback }
  }
  if (isBad) return withoutStream(400, 'error')
  if (isComplete) return withoutStream(204, 'ended')
  if (signal?.aborted) return withoutStream(200, 'aborted', retryBlock(options.retryMs), signal.reason)
  try {
    const confirmsResume = client.cursor !== undefined
    const plan = { bus, subscribeOptions, client, settings, bytes, onError: settings.onError, confirmsResume }
    const { pump } = new EventStream(plan, (stream) => createPump(stream, settings, pollMs, bytes))
    if (reconnects(request)) pump.onLogin()
    return {
      ...streamAnswer(request, headers, pump, pollMs),
      setback: bus.closed ? SETBACKS.closed : undefined,
    }
  } catch (error) {
    if (!hasCode(error, LIMIT.code)) throw error
    // After about 15 s: later than those who lost a connection, and not all at once.
    if (options.onLimit !== 'status') {
      return withoutStream(200, 'limit', retryBlock([13_000, 17_000]), LIMIT)
    }
    headers.set('retry-after', '15')
    return withoutStream(503, 'limit')
  }
}

/** For a request whose client has left before it could be served. */
export function reportGone(bus: BusLike, options: SseStreamOptions): void {
  const onClose = optionOf(options ?? {}, 'onClose')
  callUser(bus, onClose, { reason: 'disconnected', frames: 0, bytes: 0, lastId: undefined })
}

/** A cursor, even an invalid one, takes the place of `from`. */
export function subscribeOptionsOf(
  { cursor, invalid }: StreamClient,
  options: SseStreamOptions,
): SubscribeOptions {
  const { warnings, label, from, maxQueued, maxQueuedBytes } = options
  const start = cursor || invalid !== undefined ? { lastEventId: cursor?.id, epoch: cursor?.epoch } : { from }
  return { filter: optionOf(options, 'filter'), warnings, label, maxQueued, maxQueuedBytes, ...start }
}

export function streamAnswer(
  request: SseRequest,
  headers: Headers,
  stream: BytePump,
  pollMs: number | undefined,
): SseAnswer {
  const isPoll = pollMs !== undefined
  // Lets a page of another origin see that it has HTTP/2, and need not poll. In this mode, only pages that may read the body do.
  if (isPoll && request.header('sec-fetch-mode') === 'cors' && !headers.has('timing-allow-origin')) {
    headers.set('timing-allow-origin', '*')
  }
  return { status: 200, headers, stream }
}

/** The answer to a request for the stream of a transport. */
export function answerTransport(
  request: { readonly method?: string | undefined },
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
export function headAnswer(
  { method }: { readonly method?: string | undefined },
  headers: Headers,
  allowedHeaders = 'last-event-id',
): SseAnswer {
  if (method === 'HEAD') return { status: 200, headers }
  const allowed = 'access-control-allow-headers'
  headers.delete('content-type')
  headers.set('allow', 'GET, HEAD, POST, OPTIONS')
  if (!headers.has(allowed)) headers.set(allowed, allowedHeaders)
  return { status: 204, headers }
}

/** Whether a client may ask for a queue of this size. */
function isQueueSize(text: string): boolean {
  return /^\d+$/.test(text) && +text >= 16 && +text <= 2048
}

/** The bus has ended, and all that it would still give this client is the end. */
export function hasNothingFor(
  bus: BusLike,
  { cursor, invalid }: StreamClient,
  settings: StreamSettings,
): boolean {
  if (!bus.ended || bus.closed) return false
  if (cursor?.id === bus.lastEventId && (cursor.epoch ?? bus.epoch) === bus.epoch) return true
  // With cursor blocks, the client's cursor comes to the last event in any case. Without them, it may stay where it is, and an
  // `EventSource` would ask again for ever.
  const hasCursorBlocks = settings.cursor !== false && settings.cursorBlocks
  return !hasCursorBlocks && invalid === undefined && getsNoEvent(bus, cursor, settings)
}

function getsNoEvent(
  bus: BusLike,
  cursor: Cursor | undefined,
  { from, filter, snapshot }: StreamSettings,
): boolean {
  if (!cursor) return from === undefined && snapshot === undefined
  const { id, epoch = bus.epoch } = cursor
  if (resyncFor(id, epoch, bus)) return false
  const replay = bus.subscribe({ lastEventId: id, filter })
  const frame = replay.tryNext()
  void replay.return()
  return frame?.type === 'replay_complete' && (frame as ReplayComplete).data.replayedCount === 0
}
