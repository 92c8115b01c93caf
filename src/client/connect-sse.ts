import { warnOfMisspelledOptions } from '../internal/misspelled-options.ts'
import { type EndDetails, isLastFrame } from './connection.ts'
import { blockTooLarge } from './errors.ts'
import type { FrameBuffer } from './frame-buffer.ts'
import { SSE_OPTIONS, type SseBlock, type SseOptions } from './options.ts'
import { type BlockReader, type BlockReports, ResumingStream, type SseStream } from './stream.ts'

/**
 * Reads the event stream of any server (HTML standard, § 9.2) over as many connections as it takes. It runs wherever there is
 * `fetch`, and can send headers, a method and a body, which a page's `EventSource` cannot.
 *
 * ```ts
 * for await (const { event, data } of connectSse('/chat', { method: 'POST', body: JSON.stringify(question) })) show(data)
 * ```
 *
 * The stream keeps the last id and sends it with the next request (`Last-Event-ID`, or `cursorParam`), so a server that resumes
 * leaves no gap. A connection without ids keeps the last one, and an empty id clears it. Blocks come in order and as the server
 * sent them. A block that was cut off is dropped, and the server has to send it again. Cursor blocks (an id without data, or an
 * event `cursor` with an id and empty data) move the cursor and are not handed out.
 *
 * The first request leaves at once, as with `EventSource`. After that, bytes are read only while a `next()` waits. So a reader
 * that stops holds up the server, and fills no memory.
 *
 * - The stream **reconnects** when a response ends or breaks, when the server's heartbeats have stopped (see `idleTimeoutMs`), and
 *   after the statuses 408, 425, 429 and 5xx, and 404 within `notFoundGraceMs`.
 *   After a connection that had worked, the next request follows within half a second,
 *   but only once in ten seconds. Otherwise the delay is `retryMs`, or what the server asked for with `retry:`, plus up to a half
 *   at random. It doubles with each failure in a row up to `maxRetryMs`, and is never less than the answer's `Retry-After`, of
 *   which an hour counts at most. A connection has worked when it delivered an event with an id, or stood for a second, and did not
 *   end with a `stream_error`.
 * - The stream **is done** after the status 204, when the signal aborts, after `close()` and when the loop is left. It is also done
 *   after the control frames `stream_ended`, and `stream_error` with the code `gone` or `session_taken_over`. After
 *   `client_evicted` it reconnects at once, or is done (`onEvicted`). These frames have no id, and are handed out before.
 * - The stream **rejects** once, with an {@link SseHttpError}: for any other status, for a wrong content type, and when
 *   `maxRetries` are spent. What was read before is handed out first. A new stream can go on from `cursor`.
 * - A block larger than `maxBufferSize` is skipped, and `onError` is called. Without an `onError`, it is skipped in silence.
 *
 * Errors of callbacks are ignored.
 *
 * @throws TypeError or RangeError naming the option, or for what the platform's `fetch` could never send.
 */
export function connectSse(url: string | URL, options: SseOptions = {}): SseStream<SseBlock> {
  warnOfMisspelledOptions(options, SSE_OPTIONS)
  return new ResumingStream<SseBlock>(url, options, {
    isBus: false,
    hasNotFoundGrace: true,
    createReader: (buffer, reports) => new SseBlockReader(buffer, reports),
  })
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
