/*
 * Decides when the chunks of one stream are written. Under load, they wait here for a turn of `LoopShare`, and leave as one write.
 *
 * The wait is not the client's fault, so it must not look like backpressure: more chunks are accepted meanwhile, and also while
 * the sink is busy with the joined write.
 *
 * The slices of a large chunk wait here too, but for the client, so they do count as backpressure.
 */

import { type Chunk, SLICE_BYTES, slicesOf } from './chunk.ts'
import { eventLoop, type Writer } from './loop-share.ts'

/** With less, a room of large events writes out of turn. More would cost memory and save few system calls. */
const MAX_HELD_BYTES = 262_144

/** The pump. */
interface Owner {
  /** Returns whether the sink takes the next chunk at once. */
  writeNow(chunk: Chunk): boolean
  /** Passes what the source has to `send`, while `hasRoom`. */
  run(): void
}

type SinkState =
  | 'ready' // It takes a chunk.
  | 'writing' // Its `write` is running, and may call back into the stream.
  | 'absorbing' // It is busy with chunks that were postponed.
  | 'blocked' // It waits for its client.

export class PostponedWrites implements Writer {
  lastTurn = -1
  /** Whose line it waits in. Without one, as before the first live event, it never waits. */
  room: object | undefined
  isInLine = false
  sinkState: SinkState = 'blocked'
  heldBytes = 0
  #held: Uint8Array[] | undefined
  /** The rest of a large chunk, and whatever was sent after it. Never set together with `#held`. */
  #slices: Uint8Array[] | undefined
  readonly #owner: Owner

  constructor(owner: Owner) {
    this.#owner = owner
  }

  /** False under backpressure. */
  get hasRoom(): boolean {
    return this.sinkState === 'ready' || this.sinkState === 'absorbing'
  }

  /** The sink has only a part of a large chunk. */
  get isMidChunk(): boolean {
    return this.#slices !== undefined
  }

  /** Writes a chunk now or later, also without `hasRoom`. */
  send(chunk: Chunk): void {
    const isReady = this.sinkState === 'ready'
    if (this.#slices) this.#queueSlices(chunk)
    else if (chunk.length > SLICE_BYTES) {
      this.flush()
      this.#queueSlices(chunk)
      this.#writeSlices()
    } else if (this.heldBytes + chunk.length > MAX_HELD_BYTES) {
      const whenBusy = isReady && this.#held ? 'absorbing' : 'blocked'
      this.flush()
      this.#write(chunk, whenBusy)
    } else if (this.#held || this.sinkState === 'absorbing' || (isReady && !this.#mayWrite()))
      this.#hold(chunk)
    else this.#write(chunk, 'blocked')
  }

  /** Writes what is held, without waiting for a turn. */
  flush(): void {
    // The sink's own write leads here, and the next slice must not overtake it.
    while (this.#slices && this.sinkState !== 'writing') this.#writeSlice()
    const parts = this.#held
    if (!parts) return
    const chunk = parts.length === 1 ? (parts[0] as Uint8Array) : { parts, length: this.heldBytes }
    this.discard()
    this.#write(chunk, this.sinkState === 'ready' ? 'absorbing' : 'blocked')
  }

  discard(): void {
    this.#held = this.#slices = undefined
    this.heldBytes = 0
  }

  onSinkReady(): void {
    this.sinkState = 'ready'
    if (this.#slices) this.#writeSlices()
    else if (this.#held && this.#mayWrite()) this.flush()
  }

  onTurn(): void {
    // Still in line, so that these chunks join the others.
    this.#owner.run()
    this.isInLine = false
    if (this.sinkState !== 'ready') return
    this.flush()
    this.#owner.run()
  }

  /** If not, `onTurn` follows. */
  #mayWrite(): boolean {
    this.isInLine ||= this.room !== undefined && !eventLoop.mayWrite(this, this.room)
    return !this.isInLine
  }

  #hold(chunk: Chunk): void {
    this.#held ??= []
    this.heldBytes += chunk.length
    if ('parts' in chunk) this.#held.push(...chunk.parts)
    else this.#held.push(chunk)
  }

  #queueSlices(chunk: Chunk): void {
    this.#slices ??= []
    this.#slices.push(...slicesOf(chunk))
    this.heldBytes += chunk.length
  }

  #writeSlices(): void {
    do this.#writeSlice()
    while (this.#slices && this.sinkState === 'ready')
  }

  #writeSlice(): void {
    const slices = this.#slices as Uint8Array[]
    const slice = slices.shift() as Uint8Array
    if (slices.length === 0) this.#slices = undefined
    this.heldBytes -= slice.length
    this.#write(slice, 'blocked')
  }

  #write(chunk: Chunk, whenBusy: SinkState): void {
    this.sinkState = 'writing'
    if (this.#owner.writeNow(chunk)) this.sinkState = 'ready'
    else if (this.sinkState === 'writing') this.sinkState = whenBusy
  }
}
