/*
 * The last bytes of a response. Chunks are copied into blocks: a handler may reuse its buffer, a response of many tokens is a
 * few objects in memory, and a reader that is behind gets many of them at once.
 */

interface Block {
  /** Offset of its first byte in the answer. */
  readonly at: number
  readonly bytes: Uint8Array<ArrayBuffer>
  /** How many of the bytes are filled. Readers may hold those, so they never change. */
  length: number
}

const MAX_BLOCK = 16_384
/** A larger chunk is split, so that a slow reader shows progress and a stalled one pins little. */
const MAX_CHUNK = 65_536
/** The first block of a response. The next ones are twice as large each, since most responses are short. */
const MIN_BLOCK = 1024

export class RecentBytes {
  /** Offset after the last byte. */
  end = 0
  /** Memory that the blocks take. */
  size = 0
  #blocks: Block[] = []

  /** Offset of the first byte that is still here. */
  get start(): number {
    return this.#blocks[0]?.at ?? this.end
  }

  /** Appends bytes that belong at an offset. If that leaves a gap, what was in front of it is dropped. */
  append(at: number, bytes: Uint8Array<ArrayBuffer>): void {
    if (at !== this.end) this.clear()
    this.end = at
    if (bytes.length <= MAX_CHUNK) this.#copy(bytes)
    else
      for (let from = 0; from < bytes.length; from += MAX_CHUNK)
        this.#copy(bytes.subarray(from, from + MAX_CHUNK))
  }

  #copy(bytes: Uint8Array): void {
    let last = this.#blocks.at(-1)
    if (!last || last.length + bytes.length > last.bytes.length) {
      const size = Math.min(MAX_BLOCK, 2 * (last?.bytes.length ?? MIN_BLOCK / 2))
      last = { at: this.end, bytes: new Uint8Array(bytes.length > size / 2 ? bytes.length : size), length: 0 }
      this.#blocks.push(last)
      this.size += last.bytes.length
    }
    this.end += bytes.length
    last.bytes.set(bytes, last.length)
    last.length += bytes.length
  }

  /** The bytes from an offset on, up to the end of their block. Undefined where there are none. */
  from(offset: number): Uint8Array<ArrayBuffer> | undefined {
    if (offset >= this.end || offset < this.start) return undefined
    // Searched from the end, where most readers are.
    let index = this.#blocks.length - 1
    while ((this.#blocks[index] as Block).at > offset) index--
    const { at, bytes, length } = this.#blocks[index] as Block
    return bytes.subarray(offset - at, length)
  }

  /** Drops the oldest blocks, but keeps the last `minBytes` bytes. */
  trim(minBytes: number): void {
    let count = 0
    for (const { at, bytes, length } of this.#blocks) {
      if (this.end - at - length < minBytes) break
      this.size -= bytes.length
      count++
    }
    if (count > 0) this.#blocks.splice(0, count)
  }

  clear(): void {
    this.#blocks = []
    this.size = 0
  }
}
