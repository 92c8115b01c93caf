/*
 * Holds the values that a stream has parsed and its readers have not taken. Readers are answered in the order in which they asked.
 *
 * Each value is kept with the cursor after it, so that the stream can say where its reader stands.
 */

import { PendingReads, type ReadResult } from './pending-reads.ts'

interface BufferedValue<T> {
  readonly value: T
  /** The cursor after the value. */
  readonly cursor: string | undefined
}

export class FrameBuffer<T> {
  /** The cursor after everything that was put in, as the server wrote it. */
  cursor: string | undefined
  #entries: BufferedValue<T>[] = []
  /** How many of the entries were handed out. */
  #readCount = 0
  /** The cursor after the last value that was handed out. */
  #lastReadCursor: string | undefined
  readonly #reads = new PendingReads<T>()
  #hasEnded = false
  #error: unknown
  /** Resolves `untilWanted`. */
  #onWanted = () => {}

  constructor(cursor: string | undefined) {
    this.cursor = this.#lastReadCursor = cursor
  }

  /** The cursor after the last value that was handed out, and after the blocks since then that had no value. */
  get readCursor(): string | undefined {
    return this.#unreadCount > 0 ? this.#lastReadCursor : this.cursor
  }

  /** Keeps a value with the present cursor. Readers that wait get it with the next `serveReaders`. */
  put(value: T): void {
    this.#entries.push({ value, cursor: this.cursor })
  }

  /** Not `async`, which would cost a tenth of what it takes to read an event. */
  next(): Promise<ReadResult<T>> {
    const entry = this.#entries[this.#readCount]
    if (entry) {
      this.#readCount++
      this.#lastReadCursor = entry.cursor
      return Promise.resolve({ done: false, value: entry.value })
    }
    if (!this.#hasEnded) {
      const read = this.#reads.add()
      this.#onWanted()
      return read
    }
    const error = this.#error
    this.#error = undefined
    return error ? Promise.reject(error) : Promise.resolve({ done: true, value: undefined })
  }

  /** Resolves when everything was handed out and a reader waits for more, at the end, or when it is interrupted. */
  async untilWanted(): Promise<void> {
    if (this.#reads.size === 0 && !this.#hasEnded) {
      await new Promise<void>((resolve) => {
        this.#onWanted = resolve
      })
    }
    this.dropRead()
  }

  /** Frees the values if all of them were handed out, and returns whether they were. */
  dropRead(): boolean {
    if (this.#unreadCount > 0) return false
    this.#clear()
    return true
  }

  /** Ends `untilWanted`, though nobody waits for a value. */
  interrupt(): void {
    this.#onWanted()
  }

  /** Settles the pending reads, as far as there are values. */
  serveReaders(): void {
    while (this.#reads.size > 0 && (this.#unreadCount > 0 || this.#hasEnded)) {
      this.#reads.take()?.resolve(this.next())
    }
  }

  /** Nothing more comes. What is kept may still be read, then the error. */
  end(error?: unknown): void {
    this.#hasEnded = true
    this.#error = error
    this.serveReaders()
    this.#onWanted()
  }

  /** Ends, and drops what was not read, the error of an earlier end included. */
  discard(): void {
    this.cursor = this.readCursor
    this.#clear()
    this.end()
  }

  get #unreadCount(): number {
    return this.#entries.length - this.#readCount
  }

  #clear(): void {
    this.#entries = []
    this.#readCount = 0
    this.#lastReadCursor = this.cursor
  }
}
