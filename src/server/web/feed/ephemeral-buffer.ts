import { MAX_EPHEMERAL_BYTES } from '../../../core/payload/ephemeral.ts'
import type { Bytes } from './encoder.ts'
import { joined } from './join.ts'

const MAX_BYTES = 2 * MAX_EPHEMERAL_BYTES

/** The encoded ephemeral events that wait for one client. If it is slow, the oldest are dropped. */
export class EphemeralBuffer {
  #chunks: Uint8Array[] = []
  #size = 0

  add(chunk: Uint8Array): void {
    this.#chunks.push(chunk)
    this.#size += chunk.length
    while (this.#size > MAX_BYTES) this.#size -= (this.#chunks.shift() as Uint8Array).length
  }

  take(bytes: Bytes): Uint8Array | undefined {
    const chunks = this.#chunks
    const size = this.#size
    if (size === 0) return undefined
    this.#chunks = []
    this.#size = 0
    return chunks.length === 1 ? chunks[0] : joined(bytes, chunks, size)
  }
}
