import type { AnyEvents, EventMap, EventOf, Frame } from '../core/api/event.ts'
import { rejectListener } from '../util/check.ts'
import { warnOfIgnoredStart } from '../util/ignored-start.ts'
import { warnOfMisspelledOptions } from '../util/misspelled-options.ts'
import type { SseStream } from './stream/base-stream.ts'
import { FrameReader } from './stream/frame-reader.ts'
import { BUS_STREAM_OPTIONS, type ConnectBusOptions } from './stream/options.ts'
import { type Channel, openBusStream, type TypedChannel } from './stream/stream-source.ts'

/**
 * Reads a served bus in a `for await` loop, and resumes after disconnects. It yields every event exactly once and in
 * order, or `state_resync_required` if events were lost. Pass the URL of a `serveSse` or `sseResponse` route, or a
 * channel of `connectChannels`.
 *
 * The loop completes when the bus has ended and every event has been read. It throws an `SseHttpError`
 * (`sse_http_error`) if the server refuses the request or `maxRetries` is exceeded. Connecting and retrying work as in
 * {@link connectSse}.
 *
 * Frames are not shared, frozen or validated against `Events`. A typed channel supplies `Events`. For a URL, pass the
 * server's event map through `JsonEvents`.
 *
 * @throws TypeError or RangeError with the code `invalid_argument` for an invalid option.
 * @example
 * ```ts
 * import { connectBus } from 'resumable-bus/client'
 *
 * for await (const frame of connectBus<{ text: string }>('/events', { lastEventId: 0 })) {
 *   if (frame.type === 'text') console.log(frame.data)
 *   else if (frame.type === 'state_resync_required') console.warn('events were lost:', frame.data.reason)
 * }
 * ```
 *
 * @remarks
 * - Events at or below the cursor are dropped as duplicates. IDs are compared only within an epoch.
 * - After `state_resync_required`, the cursor moves to just before `earliestAvailableId`, so a reconnect does not
 *   report the gap twice. With the reason `invalid_cursor`, the cursor moves only with the cursor block that follows.
 * - If the server uses the `snapshot` option, a `snapshot` frame delivers the state on connecting without a cursor and
 *   after each resync. `createStore` from `./state` applies both snapshots and events.
 * - The client generates a resync frame if the server sent none: `epoch_reset` before the first ID of a new epoch,
 *   `too_large` in place of an event larger than `maxBufferSize`, and `invalid_cursor` if events were missed because its
 *   cursor did not reach `serveSse` or `sseResponse`, as behind a proxy that drops it.
 * - An invalid frame is skipped, the cursor advances, and `onError` is called. Servers with `data: 'payload'` are not
 *   supported, because they send no envelopes. Non-frame blocks without an ID, such as heartbeat events, are skipped
 *   silently.
 * - `stream_ended` is not yielded.
 * - After a connection goes silent, the next request may be lost too. While it is pending, the client probes with HEAD
 *   requests, every 0.7 to 10 seconds, and retries once one gets a response. It does not probe for a POST or with a custom `fetch`.
 * - When necessary, the client polls instead of streaming, and yields the same frames. See `longPolling` and
 *   `limitConnections`.
 */
export function connectBus<Events extends EventMap<Events> = AnyEvents>(
  url: string | URL | Channel | TypedChannel<Events>,
  options: ConnectBusOptions<EventOf<Events>> = {},
): SseStream<Frame<Events>> {
  rejectListener(options, 'watchBus')
  warnOfMisspelledOptions(options, BUS_STREAM_OPTIONS)
  warnOfIgnoredStart(options, 'connectBus', ['lastEventId'])
  const stream = openBusStream<Frame>(
    url,
    options as ConnectBusOptions,
    (buffer, reports) => new FrameReader(buffer, reports),
  )
  return stream as unknown as SseStream<Frame<Events>>
}
