/* The oldest events of a ring, which a memory limit has dropped but storage still has. The ring's own limits still count them. */

import type { BusEvent } from './event.ts'

/** Returns the next few stored events after an ID, in order, or none if they cannot be read. Never throws. */
export type ReadStored = (afterId: number) => BusEvent[]

export class Archive {
  size = 0
  bytes = 0
  readonly read: ReadStored
  /** The bytes of each event, in the last `size` elements. Empty without a byte limit. */
  #sizes: number[] = []

  constructor(read: ReadStored) {
    this.read = read
  }

  /** Pass `bytes` for all events or for none. */
  add(bytes: number | undefined): void {
    this.size++
    if (bytes === undefined) return
    this.#sizes.push(bytes)
    this.bytes += bytes
  }

  dropOldest(): void {
    const sizes = this.#sizes
    this.bytes -= sizes.at(-this.size--) ?? 0
    if (sizes.length > 2 * this.size) this.#sizes = sizes.slice(sizes.length - this.size)
  }

  /** The events with `afterId < id <= toId` that storage has when the iteration reaches them. */
  *events(afterId: number, toId: number): Generator<BusEvent, undefined> {
    for (let position = afterId; position < toId; ) {
      const events = this.read(position)
      yield* events.filter(({ id }) => id <= toId)
      position = events.at(-1)?.id ?? toId
    }
  }
}
