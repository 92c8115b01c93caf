import type { AnyEvents, EventMap, Frame } from '../core/event.ts'
import { warnOfMisspelledOptions } from '../internal/misspelled-options.ts'
import { FrameReader } from './frame-reader.ts'
import { SSE_OPTIONS, type SseOptions } from './options.ts'
import { ResumingStream, type SseStream } from './stream.ts'

/**
 * Reads the frames of a bus from `sseResponse` or `serveSse`: every event exactly once and in order, or a frame that says what is
 * missing. It connects, retries and ends like {@link connectSse}.
 *
 * ```ts
 * for await (const frame of connectBus<ChatEvents>('/events')) {
 *   if (frame.type === 'chunk') append(frame.data)
 *   else if (frame.type === 'state_resync_required') await reload()
 * }
 * ```
 *
 * - An event at or below the cursor came before, and is dropped. Ids are compared within one epoch only.
 * - After `state_resync_required`, the stream stands in front of `earliestAvailableId`, so that a cut right after the frame
 *   announces nothing twice. With the reason `invalid_cursor` it stays where it is: a cursor block follows.
 * - From a server with the option `snapshot`, the frame `snapshot` brings the state that all later events belong to: first of all to
 *   a client without a cursor, and after each resync. `createStore` of `./state` applies both.
 * - The client makes a resync frame itself where no server did: with the reason `epoch_reset` in front of the first id of a new epoch,
 *   and with `too_large` in place of an event that is larger than `maxBufferSize`.
 * - A block that is no valid frame is skipped, the cursor moves on, and `onError` is called. So a server with
 *   `data: 'payload'` cannot be read, since it sends no envelopes. A block without an id that was never meant to be a frame, like
 *   a heartbeat event, is skipped in silence.
 * - When the bus has ended and every event was read, the loop ends. The frame `stream_ended` is not handed out.
 *
 * After a connection that went silent, the next request may get lost as well. For two minutes, HEAD requests then find out when
 * the server can be reached, and the request is sent again at once. There are none for a POST, or with a `fetch` of the caller's.
 *
 * Frames are parsed for this reader alone, and not frozen. Nothing checks them against `Events`.
 *
 * @throws TypeError or RangeError naming the option.
 */
export function connectBus<Events extends EventMap<Events> = AnyEvents>(
  url: string | URL,
  options: SseOptions = {},
): SseStream<Frame<Events>> {
  warnOfMisspelledOptions(options, SSE_OPTIONS)
  const stream = new ResumingStream<Frame>(url, options, {
    isBus: true,
    hasNotFoundGrace: true,
    createReader: (buffer, reports) => new FrameReader(buffer, reports),
  })
  return stream as unknown as SseStream<Frame<Events>>
}
