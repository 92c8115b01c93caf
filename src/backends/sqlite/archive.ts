/* The oldest events of a ring, which a memory limit has dropped but storage still has. The ring's own limits still count them. */

import type { BusEvent, Frame } from '../../core/event.ts'
import { RingReplay } from '../../core/replay.ts'
import type { EventRing, RingArchive } from '../../core/ring.ts'

/** Returns the next few stored events after an ID, in order, or none if they cannot be read. Never throws. */
type ReadStored = (afterId: number) => BusEvent[]

export class Archive implements RingArchive {
  size = 0
  bytes = 0
  readonly read: ReadStored
  readonly #ring: EventRing
  /** The bytes of each event, in the last `size` elements. Empty without a byte limit. */
  #sizes: number[] = []

  constructor(ring: EventRing, read: ReadStored) {
    this.#ring = ring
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

  /** The archived events with `afterId < id <= toId` that storage has when the iteration reaches them. */
  *events(afterId: number, toId: number): Generator<BusEvent, undefined> {
    const lastId = Math.min(toId, this.#ring.firstIdInMemory - 1)
    for (let position = Math.max(afterId, this.#ring.earliestId - 1); position < lastId; ) {
      const events = this.read(position)
      yield* events.filter(({ id }) => id <= lastId)
      position = events.at(-1)?.id ?? lastId
    }
  }
}

/** Archived events are read when they are needed, and may be gone by then. */
export class ArchiveReplay extends RingReplay {
  readonly #firstIdInView = this.ring.firstIdInMemory
  /** The archived events that were read last. */
  #page: readonly BusEvent[] | undefined

  override next(): IteratorResult<Frame, undefined> {
    for (;;) {
      const result = super.next()
      if (result.value || this.done) return result
      this.#page = this.ring.archive?.read(this.position)
      const nextId = Math.min(this.#page?.[0]?.id ?? Infinity, this.#firstIdInView)
      if (nextId > this.position + 1) this.skipTo(nextId - 1, this.epoch)
    }
  }

  protected override takeEvent(id: number): BusEvent | undefined {
    return id >= this.#firstIdInView ? super.takeEvent(id) : this.#page?.[id - (this.#page[0]?.id ?? 0)]
  }

  protected override finish(): void {
    super.finish()
    this.#page = undefined
  }
}
