/* From the bytes of an agent's stdout to its lines. */

import { Buffer } from 'node:buffer'

const LINE_FEED = 0x0a

/** Splits bytes into lines in linear time. A line is decoded once it is complete, so a chunk may end inside a character. */
export class LineSplitter {
  readonly #maxBytes: number
  readonly #tooLong: () => Error
  /** The incomplete line. A list of its chunks would cost far more than their bytes if they are small. */
  #buffer = Buffer.alloc(0)
  #length = 0

  constructor(maxBytes: number, tooLong: () => Error) {
    this.#maxBytes = maxBytes
    this.#tooLong = tooLong
  }

  /** Yields the lines that the chunk completes. Throws as soon as a line exceeds the limit. */
  *split(chunk: Buffer): Generator<string> {
    let start = 0
    for (let end = chunk.indexOf(LINE_FEED); end !== -1; end = chunk.indexOf(LINE_FEED, start)) {
      if (this.#length === 0 && end - start <= this.#maxBytes) yield chunk.toString('utf8', start, end)
      else {
        this.#append(chunk.subarray(start, end))
        yield this.flush()
      }
      start = end + 1
    }
    this.#append(chunk.subarray(start))
  }

  /** Removes and returns the incomplete line. */
  flush(): string {
    const line = this.#buffer.toString('utf8', 0, this.#length)
    this.#buffer = Buffer.alloc(0)
    this.#length = 0
    return line
  }

  #append(bytes: Buffer): void {
    const length = this.#length + bytes.length
    if (length > this.#maxBytes) throw this.#tooLong()
    if (length > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(Math.min(2 * length, this.#maxBytes))
      this.#buffer.copy(larger, 0, 0, this.#length)
      this.#buffer = larger
    }
    bytes.copy(this.#buffer, this.#length)
    this.#length = length
  }
}
