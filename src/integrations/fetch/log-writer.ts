/*
 * Copies a response from its run into the shared log, for other processes.
 *
 * Readers in this process do not wait for the log, so bytes are stored in batches unless another process has a reader.
 *
 * A working log applies backpressure to the handler. One that stalls does not: readers in this process continue, and the log catches
 * up from the retained bytes when it is back.
 */

import { joinBytes } from '../../server/stream/join-bytes.ts'
import { Changes } from '../../util/changes.ts'
import { after, now, pause, settlesWithin } from '../../util/timer.ts'
import { toBase64 } from './base64.ts'
import { LOG_RETRIES, LOG_RETRY_MS, LOG_STALL_MS, type Run, type RunEnd, type RunWriter } from './run.ts'

/** The most bytes in one event, so that no backend is given huge values. */
const MAX_PIECE = 65_536
/** The longest that bytes wait for a batch, and so how much of a response a crash loses. */
const BATCH_MS = 250
/** After so many events, the log gets all retained bytes again. A bus retains 8,000 events by default. */
const REPEAT_EVERY = 3000
/** It gets the head alone after so many bytes, since it may have a limit for those, too. */
const REPEAT_HEAD_EVERY = 4_194_304

/** All runs store their batches at the same moments, so that they share socket writes and commits. */
function untilNextBatch(): number {
  return BATCH_MS - (Math.floor(now()) % BATCH_MS)
}

export class LogWriter implements RunWriter {
  readonly #run: Run
  readonly #progress = new Changes()
  #flushing: Promise<void> | undefined
  /** The event that has to precede further bytes. */
  #preamble: 'head' | 'repeat' | undefined = 'head'
  /** `Infinity` while the log stalls or fails. */
  #pinnedFrom = 0
  /** The next byte to store. It moves back for a repeat. */
  #offset = 0
  /** The offset after the piece in flight. */
  #sent = 0
  /** The highest `#offset` so far. */
  #stored = 0
  /** The bytes before this offset no longer wait for a batch. */
  #due = 0
  #cancelBatch: (() => void) | undefined
  #eventsSinceRepeat = 0
  #repeatedHeadAt = 0
  #retriesLeft = LOG_RETRIES
  /** The backend has lost events since the last repeat began. */
  #isReset = false

  constructor(run: Run) {
    this.#run = run
  }

  get pinnedFrom(): number {
    return this.#pinnedFrom
  }

  /** The handler should wait for `catchUp`. */
  get isBehind(): boolean {
    return this.#run.written - this.#pinnedFrom >= MAX_PIECE
  }

  /** The run has new bytes. */
  onBytes(): void {
    if (this.#run.hasRemoteReaders) this.flush()
    else this.#cancelBatch ??= after(untilNextBatch(), () => this.flush())
  }

  onLogReset(): void {
    if (this.#run.end) return
    this.#isReset = true
    this.flush()
  }

  /** Resolves when the log has every byte, or has stalled. */
  async catchUp(): Promise<void> {
    this.flush()
    while (this.#flushing && this.#pinnedFrom !== Infinity) {
      if (!(await settlesWithin(LOG_STALL_MS, this.#progress.next()))) this.#pinnedFrom = Infinity
    }
  }

  /** Stores the rest, and then the end. Readers here wait for that only while the log works. */
  async end(how: RunEnd): Promise<void> {
    await this.catchUp()
    if (this.#flushing) this.#run.endWith(how)
    await this.#flushing
    await this.#run.finish(this.#hasWork && how === 'complete' ? 'bytes_gone' : how)
  }

  /** Publishes the waiting bytes synchronously, or after the event that is in flight. */
  flush(): void {
    this.#cancelBatch?.()
    this.#cancelBatch = undefined
    if (this.#run.end) return
    this.#due = this.#run.written
    if (this.#hasWork) this.#flushing ??= this.#storeAll()
  }

  /** The end is published next, so the rest cannot wait for the event in flight. Readers skip the bytes that both have. */
  flushLast(): void {
    const { written } = this.#run
    this.flush()
    if (this.#sent >= written) return
    for (let at = this.#pinnedFrom; at < written; at += MAX_PIECE) this.#storePiece(at).catch(() => {})
  }

  get #hasWork(): boolean {
    return this.#isReset || this.#preamble !== undefined || this.#offset < this.#due
  }

  async #storeAll(): Promise<void> {
    const run = this.#run
    const release = run.log.hold()
    do {
      try {
        await this.#storeNext()
        this.#pinnedFrom = this.#offset
        this.#progress.tell()
      } catch {
        this.#pinnedFrom = Infinity
        this.#progress.tell()
        // The backend may come back without its data.
        this.#rewind()
        if (run.end) this.#retriesLeft--
        await pause(LOG_RETRY_MS)
      }
    } while (this.#hasWork && this.#retriesLeft > 0 && !run.isClosed)
    release()
    this.#flushing = undefined
    this.#progress.tell()
  }

  async #storeNext(): Promise<void> {
    const run = this.#run
    const writer = run.claim?.processId
    if (this.#isReset) this.#rewind()
    if (this.#preamble) {
      const { claim, head } = run
      await run.log.publish(this.#preamble, this.#preamble === 'head' ? { ...head } : { claim, head, writer })
      this.#preamble = undefined
      this.#repeatedHeadAt = this.#stored
      return
    }
    // The oldest bytes may have been dropped during an outage.
    const at = Math.max(this.#offset, run.recent.start)
    this.#offset = await this.#storePiece(at)
    if (this.#offset <= this.#stored) return
    this.#stored = this.#offset
    if (++this.#eventsSinceRepeat >= REPEAT_EVERY) this.#rewind()
    else if (this.#stored - this.#repeatedHeadAt >= REPEAT_HEAD_EVERY) this.#preamble = 'repeat'
  }

  /** Resolves with the offset after the piece. */
  async #storePiece(at: number): Promise<number> {
    const { log, claim } = this.#run
    const piece = this.#pieceAt(at)
    this.#sent = at + piece.length
    await log.publish('bytes', { at, bytes: toBase64(piece), writer: claim?.processId })
    return at + piece.length
  }

  #rewind(): void {
    this.#isReset = false
    this.#preamble = 'repeat'
    this.#offset = this.#run.recent.start
    this.#eventsSinceRepeat = 0
  }

  #pieceAt(at: number): Uint8Array {
    const parts: Uint8Array<ArrayBuffer>[] = []
    let size = 0
    while (size < MAX_PIECE) {
      const part = this.#run.recent.from(at + size)?.subarray(0, MAX_PIECE - size)
      if (!part) break
      parts.push(part)
      size += part.length
    }
    return joinBytes(parts, size)
  }
}
