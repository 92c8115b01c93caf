import { joinBytes } from '../../../server/stream/join-bytes.ts'
import { endMark } from '../wire.ts'

const TAIL_LENGTH = 16

/** Extracts the handler's bytes from the connections of one run: drops what was delivered before, and finds the end mark. */
export class BodyDecoder {
  /** The number of bytes delivered. */
  offset = 0
  /** The current connection began with the mark. */
  hasOpeningMark = false
  readonly #mark: Uint8Array
  #bytesToSkip = 0
  #mayOpenWithMark = false
  /** Bytes that may be the start of a mark. */
  #held: Uint8Array = new Uint8Array()
  /** The last bytes delivered, as Latin-1. */
  #tail = ''

  constructor(digits: string) {
    this.#mark = endMark(digits)
  }

  get isComplete(): boolean {
    return this.#held.length === this.#mark.length
  }

  /** At the end of a connection: the server has ended it as planned, and not while it was repeating delivered bytes. */
  get isHandedOver(): boolean {
    return this.#bytesToSkip === 0 && this.#held.length === this.#mark.length - 1
  }

  /** The openai SDK cancels the body when it has read `[DONE]`. That is no request to stop. */
  get hasDeliveredDone(): boolean {
    return /data: ?\[DONE\]\r?\n/.test(this.#tail)
  }

  /**
   * A response that opens with the mark continues at the offset, whatever its status. So does a 206 without it, which a cache has
   * sliced from the whole response. Any other repeats the body from its start, because a proxy dropped `Range`.
   */
  onResumed(status: number, hasSentRange: boolean): void {
    this.#held = new Uint8Array()
    this.#bytesToSkip = status === 206 ? 0 : this.offset
    this.#mayOpenWithMark = hasSentRange
    this.hasOpeningMark = false
  }

  /** Returns the bytes to deliver, possibly none. */
  decode(chunk: Uint8Array): Uint8Array {
    const bytes = this.#afterOpeningMark(
      this.#held.length > 0 ? joinBytes([this.#held, chunk], this.#held.length + chunk.length) : chunk,
    )
    const end = this.#markStartIn(bytes)
    const start = Math.min(this.#bytesToSkip, end)
    const data = bytes.subarray(start, end)
    this.#bytesToSkip -= start
    this.#held = new Uint8Array(bytes.subarray(end))
    this.offset += data.length
    this.#tail = (this.#tail + String.fromCharCode(...data.subarray(-TAIL_LENGTH))).slice(-TAIL_LENGTH)
    return data
  }

  /** An incomplete opening mark is returned, and then held back like an incomplete end mark. */
  #afterOpeningMark(bytes: Uint8Array): Uint8Array {
    if (!this.#mayOpenWithMark) return bytes
    const { length } = this.#mark
    const matches = this.#isPrefixOfMark(bytes.subarray(0, length))
    if (matches && bytes.length < length) return bytes
    this.#mayOpenWithMark = false
    if (!matches) return bytes
    this.hasOpeningMark = true
    this.#bytesToSkip = 0
    return bytes.subarray(length)
  }

  /** Where a trailing prefix of the mark starts, or the length if there is none. The mark's only NUL is its first byte. */
  #markStartIn(bytes: Uint8Array): number {
    const start = bytes.lastIndexOf(0)
    return start >= 0 && this.#isPrefixOfMark(bytes.subarray(start)) ? start : bytes.length
  }

  #isPrefixOfMark(bytes: Uint8Array): boolean {
    return bytes.every((byte, index) => byte === this.#mark[index])
  }
}
