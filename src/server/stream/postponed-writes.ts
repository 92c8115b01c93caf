/*
 * Decides when the chunks of one stream are written. Under load, they wait here for a turn of `LoopShare`, and leave as one write.
 *
 * The wait is not the client's fault, so it must not look like backpressure: more chunks are accepted meanwhile, and also while
 * the sink is busy with the joined write.
 */

import type { Chunk } from './chunk.ts'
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
  readonly #owner: Owner

  constructor(owner: Owner) {
    this.#owner = owner
  }

  /** False under backpressure. */
  get hasRoom(): boolean {
    return this.sinkState === 'ready' || this.sinkState === 'absorbing'
  }

  /** Writes a chunk now or later, also without `hasRoom`. */
  send(chunk: Chunk): void {
    const isReady = this.sinkState === 'ready'
    if (this.heldBytes + chunk.length > MAX_HELD_BYTES) {
      const whenBusy = isReady && this.#held ? 'absorbing' : 'blocked'
      this.flush()
      this.#write(chunk, whenBusy)
    } else if (this.#held || this.sinkState === 'absorbing' || (isReady && !this.#mayWrite()))
      this.#hold(chunk)
    else this.#write(chunk, 'blocked')
  }

  /** Writes what is held, without waiting for a turn. */
  flush(): void {
    const parts = this.#held
    if (!parts) return
    const chunk = parts.length === 1 ? (parts[0] as Uint8Array) : { parts, length: this.heldBytes }
    this.discard()
    this.#write(chunk, this.sinkState === 'ready' ? 'absorbing' : 'blocked')
  }

  discard(): void {
    this.#held = undefined
    this.heldBytes = 0
  }

  onSinkReady(): void {
    this.sinkState = 'ready'
    if (this.#held && this.#mayWrite()) this.flush()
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

  #write(chunk: Chunk, whenBusy: SinkState): void {
    this.sinkState = 'writing'
    if (this.#owner.writeNow(chunk)) this.sinkState = 'ready'
    else if (this.sinkState === 'writing') this.sinkState = whenBusy
  }
}
