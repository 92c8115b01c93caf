import type { BodyReader } from './response-body.ts'

/** Reading pauses when this much is waiting, so that a slow reader still applies backpressure. */
const MAX_AHEAD_BYTES = 65_536

/** What a chunk counts for at least, since tiny and empty ones take memory too. */
const MIN_CHUNK_BYTES = 64

type ReadResult = ReadableStreamReadResult<Uint8Array>

/**
 * Keeps a read pending on a body while its consumer is busy. WebKit holds back a chunk that arrives without a pending read until
 * the next one arrives, which on a quiet stream is the next heartbeat (WebKit bugs 319542 and 322545).
 */
export class ReadAhead {
  readonly #reader: BodyReader
  /** The reads that the consumer has not taken, with the size of their chunks. Only the last may be pending. */
  readonly #reads: { readonly result: Promise<ReadResult>; bytes: number }[] = []
  #aheadBytes = 0
  /** Stays true after the end of the body or its failure. */
  #isReading = false

  constructor(reader: BodyReader) {
    this.#reader = reader
    this.#fill()
  }

  /** Like `read` of the reader. Chunks that arrived before a failure are returned first. */
  read(): Promise<ReadResult> {
    const read = this.#reads.shift()
    if (!read) return this.#reader.read()
    this.#aheadBytes -= read.bytes
    this.#fill()
    return read.result
  }

  cancel(): Promise<void> {
    return this.#reader.cancel()
  }

  #fill(): void {
    if (this.#isReading || this.#aheadBytes >= MAX_AHEAD_BYTES) return
    const read = { result: this.#reader.read(), bytes: 0 }
    const onResult = ({ value }: ReadResult) => {
      if (!value) return
      if (this.#reads.at(-1) === read) read.bytes = Math.max(value.byteLength, MIN_CHUNK_BYTES)
      this.#aheadBytes += read.bytes
      this.#isReading = false
      this.#fill()
    }
    this.#isReading = true
    this.#reads.push(read)
    // The consumer sees a failure when it takes this read.
    read.result.then(onResult, () => {})
  }
}
