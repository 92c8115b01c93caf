/**
 * The ring: the last events of a bus, without a hole, bounded by count and by bytes.
 *
 * It is a circular array, cut into chunks, that every subscriber shares. A reader takes the list of chunks by reference.
 * When the ring next writes into a chunk that a reader may hold, it writes into a copy. So a resume costs the same on a ring
 * of any size, and a reader that stalls keeps alive the ring as it stood when it came. (Chunks linked to their successors
 * would let it keep alive everything published since.)
 */

import { sizeOf } from './encoding-cache.ts'
import type { BusEvent } from './event.ts'

/** Events in neighbouring slots. A slot whose event was evicted is undefined. */
type Chunk = (BusEvent | undefined)[]

/** Looks up an event that was retained when the view was taken, by its id. */
export type RingView = (id: number) => BusEvent

export interface RingOptions {
  readonly ringSize: number
  readonly maxRingBytes: number
  readonly startAfterId: number
}

export class EventRing {
  /** The id of the last event, retained or not. */
  lastId: number
  /** How many events are retained. */
  size = 0
  /** Their bytes; 0 where events are not measured. */
  bytes = 0
  readonly #ringSize: number
  readonly #maxBytes: number
  /** log2 of a chunk's length. About the root of the ring's, which balances copying a chunk with copying the list of them. */
  readonly #shift: number
  readonly #mask: number
  #chunks: readonly Chunk[] = []
  /** The slot of the next event. */
  #nextSlot = 0
  /** The chunk that is being written, and the first slot that is not to be written into it. */
  #openChunk: Chunk = []
  #openEnd = 0
  /** How many views were taken, and how many when each chunk was made: a later one holds the chunk. */
  #viewCount = 0
  readonly #chunkMadeAt: number[] = []

  constructor({ ringSize, maxRingBytes, startAfterId }: RingOptions) {
    this.#ringSize = ringSize
    this.#maxBytes = maxRingBytes
    this.#shift = Math.ceil(Math.log2(ringSize + 1) / 2)
    this.#mask = (1 << this.#shift) - 1
    this.lastId = startAfterId
  }

  /** The oldest retained id, or the next id where nothing is retained. */
  get earliestId(): number {
    return this.lastId + 1 - this.size
  }

  /** Retains an event, whose id must be the next one. An event larger than the byte cap empties the ring. */
  append(event: BusEvent, bytes: number): void {
    this.lastId = event.id
    if (this.#ringSize === 0) return
    if (this.#nextSlot === this.#openEnd) this.#openNextChunk()
    const at = this.#nextSlot++ & this.#mask
    if (this.size < this.#ringSize) this.size++
    // The ring is full, so the slot that is written next holds the oldest event.
    else if (this.bytes > 0) this.bytes -= sizeOf(this.#openChunk[at] as BusEvent)
    this.#openChunk[at] = event
    this.bytes += bytes
    while (this.bytes > this.#maxBytes) this.#evictOldest()
  }

  clear(): void {
    this.#chunks = this.#openChunk = []
    this.size = this.bytes = 0
  }

  /** The events that are retained now, however far the ring moves on. */
  view(): RingView {
    this.#viewCount++
    // The next event goes into a copy of the open chunk.
    this.#openEnd = this.#nextSlot
    const chunks = this.#chunks
    const shift = this.#shift
    const mask = this.#mask
    const ringSize = this.#ringSize
    const offset = this.#nextSlot - 1 - this.lastId
    return (id) => {
      let slot = id + offset
      if (slot < 0) slot += ringSize
      return (chunks[slot >> shift] as Chunk)[slot & mask] as BusEvent
    }
  }

  #openNextChunk(): void {
    if (this.#nextSlot === this.#ringSize) this.#nextSlot = 0
    this.#openChunk = this.#writableChunk(this.#nextSlot)
    this.#openEnd = Math.min((this.#nextSlot | this.#mask) + 1, this.#ringSize)
  }

  /** Removes the oldest event also from its slot, so that the bus does not keep it alive. */
  #evictOldest(): void {
    let slot = this.#nextSlot - this.size--
    if (slot < 0) slot += this.#ringSize
    const chunk = this.#writableChunk(slot)
    const at = slot & this.#mask
    this.bytes -= sizeOf(chunk[at] as BusEvent)
    chunk[at] = undefined
  }

  /** The chunk of a slot; a copy of it where a view holds the old one. */
  #writableChunk(slot: number): Chunk {
    const index = slot >> this.#shift
    if (this.#chunkMadeAt[index] !== this.#viewCount) {
      const chunks = this.#chunks.slice()
      chunks[index] = this.#chunks[index]?.slice() ?? []
      this.#chunks = chunks
      this.#chunkMadeAt[index] = this.#viewCount
    }
    return this.#chunks[index] as Chunk
  }
}
