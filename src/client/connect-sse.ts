import { rejectListener } from '../util/check.ts'
import { warnOfIgnoredStart } from '../util/ignored-start.ts'
import { warnOfMisspelledOptions } from '../util/misspelled-options.ts'
import type { FrameBuffer } from './frames/frame-buffer.ts'
import { type EndDetails, isLastFrame } from './frames/last-frame.ts'
import { blockTooLarge } from './http/errors.ts'
import type { BlockReader, BlockReports, SseStream } from './stream/base-stream.ts'
import { SSE_OPTIONS, type SseBlock, type SseOptions } from './stream/options.ts'
import { StreamRequests } from './stream/requests.ts'
import { ResumingStream } from './stream/stream.ts'
import { type Channel, openerOf } from './stream/stream-source.ts'

/**
 * Reads SSE from any server (HTML Standard § 9.2) and reconnects automatically. Runs wherever `fetch` does. Unlike
 * `EventSource`, it supports custom headers, methods and request bodies.
 *
 * Each reconnect sends the last ID (in `Last-Event-ID` or `cursorParam`), so the server can resume without a gap. The
 * ID persists across connections, and an empty ID clears it. Blocks are yielded unchanged and in order. An incomplete
 * block is dropped, and the server must resend it. Cursor blocks (an ID without data, or a `cursor` event with an ID
 * and empty data) move the cursor and are not yielded.
 *
 * The first request is sent immediately. After that, only about 64 KiB are read ahead of the reader, so a slow reader
 * applies backpressure instead of buffering.
 *
 * - The stream **reconnects** when a response ends or fails, when heartbeats stop (see `idleTimeoutMs`), and on status
 *   408, 425, 429, 5xx, or 404 within `notFoundGraceMs`. After a healthy connection it retries within 500 ms, at
 *   most once every ten seconds. Otherwise the delay is `retryMs` or the server's `retry:`, plus up to 50% jitter. It
 *   doubles with each consecutive failure up to `maxRetryMs`, and is at least `Retry-After` (capped at one hour). A
 *   connection is healthy if it delivered an event with an ID or stayed open for a second, and did not end with
 *   `stream_error`.
 * - The stream **completes** on status 204, on abort, on `close()` and when the loop exits. It also completes after
 *   `stream_ended`, and after `stream_error` with the code `gone` or `session_taken_over`. After `client_evicted` it
 *   reconnects immediately or completes, depending on `onEvicted`. These frames have no ID and are yielded first.
 * - The stream **rejects** once, with an {@link SseHttpError}, on any other status, on a wrong content type, or when
 *   `maxRetries` is exceeded. Buffered blocks are yielded first. A new stream can resume from `cursor`.
 * - A block larger than `maxBufferSize` is skipped and reported only to `onError`.
 *
 * Exceptions in callbacks are printed, and the stream continues.
 *
 * @throws TypeError or RangeError with the code `invalid_argument` for an invalid option, or a request that `fetch`
 * cannot send.
 * @example
 * ```ts
 * import { connectSse } from 'resumable-bus/client'
 *
 * const blocks = connectSse('/events', { headers: { authorization: 'Bearer token' }, signal })
 * for await (const { event, data } of blocks) console.log(event, data)
 * ```
 */
export function connectSse(url: string | URL | Channel, options: SseOptions = {}): SseStream<SseBlock> {
  rejectListener(options)
  warnOfMisspelledOptions(options, SSE_OPTIONS)
  warnOfIgnoredStart(options, 'connectSse', ['lastEventId'])
  const createReader = (buffer: FrameBuffer<SseBlock>, reports: BlockReports) =>
    new SseBlockReader(buffer, reports)
  const opener = openerOf(url)
  if (opener) return opener.open(options, createReader)
  const requests = new StreamRequests(url as string | URL, options)
  return new ResumingStream(requests, options, { isBus: false, hasNotFoundGrace: true, createReader })
}

/** Hands out the blocks as they are. */
class SseBlockReader implements BlockReader {
  readonly #buffer: FrameBuffer<SseBlock>
  readonly #reports: BlockReports

  constructor(buffer: FrameBuffer<SseBlock>, reports: BlockReports) {
    this.#buffer = buffer
    this.#reports = reports
  }

  read(id: string | undefined, event = 'message', data: string): void {
    const block = this.#blockOf(id, event, data)
    // Any server may have an event called `cursor`. Only with an id and without data it is a cursor block.
    if (id !== undefined && event === 'cursor' && !data) return
    this.#buffer.put(block)
    if (id === undefined && isLastFrame(event)) this.#reports.onLastFrame(event, endDetailsIn(data))
  }

  skip(id: string | undefined, event = 'message'): void {
    this.#reports.onUnreadable(blockTooLarge(), this.#blockOf(id, event, ''))
  }

  /** Moves the cursor to the block. */
  #blockOf(id: string | undefined, event: string, data: string): SseBlock {
    if (id === undefined) return { event, data, cursor: this.#buffer.cursor }
    // An empty id clears the cursor (HTML standard, § 9.2.6).
    const cursor = id || undefined
    this.#buffer.cursor = cursor
    return { id, event, data, cursor }
  }
}

/** The data is an envelope, a payload, or the text of a server that is not ours. */
function endDetailsIn(data: string): EndDetails {
  try {
    const frame = JSON.parse(data)
    return frame.data ?? frame
  } catch {
    return {}
  }
}
