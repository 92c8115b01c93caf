import { joinBytes } from '../../../server/stream/join-bytes.ts'
import { endMark } from '../wire.ts'

const TAIL_LENGTH = 16

/** Extracts the handler's bytes from the connections of one run: drops what was delivered before, and finds the end mark. */
export class BodyDecoder {
  /** The number of bytes delivered. */
  offset = 0
  readonly #mark: Uint8Array
  #bytesToSkip = 0
  /** Bytes that may be the start of the end mark. */
  #held: Uint8Array = new Uint8Array()
  /** The last bytes delivered, as Latin-1. */
  #tail = ''

  constructor(digits: string) {
    this.#mark = endMark(digits)
  }

  get isComplete(): boolean {
    return this.#held.length === this.#mark.length
  }

  /** At the end of a connection: the server has ended it as planned. */
  get isHandedOver(): boolean {
    return this.#held.length === this.#mark.length - 1
  }

  /** The openai SDK cancels the body when it has read `[DONE]`. That is no request to stop. */
  get hasDeliveredDone(): boolean {
    return /data: ?\[DONE\]\r?\n/.test(this.#tail)
  }

  /** A 206 starts with the mark. Any other response repeats the body from its start, because a proxy dropped `Range`. */
  onResumed(status: number): void {
    this.#held = new Uint8Array()
    this.#bytesToSkip = status === 206 ? this.#mark.length : this.offset
  }

  /** Returns the bytes to deliver, possibly none. */
  decode(chunk: Uint8Array): Uint8Array {
    const fresh = chunk.subarray(this.#bytesToSkip)
    this.#bytesToSkip -= chunk.length - fresh.length
    const bytes =
      this.#held.length > 0 ? joinBytes([this.#held, fresh], this.#held.length + fresh.length) : fresh
    const data = bytes.subarray(0, this.#markStartIn(bytes))
    this.#held = new Uint8Array(bytes.subarray(data.length))
    this.offset += data.length
    this.#tail = (this.#tail + String.fromCharCode(...data.subarray(-TAIL_LENGTH))).slice(-TAIL_LENGTH)
    return data
  }

  /** Where a trailing prefix of the mark starts, or the length if there is none. The mark's only NUL is its first byte. */
  #markStartIn(bytes: Uint8Array): number {
    const start = bytes.lastIndexOf(0)
    const isPrefix = start >= 0 && bytes.subarray(start).every((byte, index) => byte === this.#mark[index])
    return isPrefix ? start : bytes.length
  }
}
