import type { BusEvent } from '../core/event.ts'
import { EventRing, type RingView } from '../core/ring.ts'
import type { CheckedRedisOptions } from './options.ts'

/** How many events a node keeps at the most. Older ones are read from Redis. */
const MAX_WINDOW_EVENTS = 1024

/** The events of an epoch: those that carry its name, and those up to `inheritedId`, taken over from an earlier epoch. */
export interface EpochBounds {
  readonly epoch: string
  readonly inheritedId: number
}

/** A window at one moment: the events from `earliestId` to `head`, however far the window moves on. */
export interface WindowView extends EpochBounds {
  readonly earliestId: number
  readonly head: number
  readonly event: RingView
}

/** The newest events of a stream, as one node keeps them: without a hole, and for all subscribers of the node. */
export class EventWindow {
  readonly epoch: string
  readonly inheritedId: number
  /** The mark of the last event. Empty until one was read. */
  mark = ''
  /** The oldest id that the stream was last seen to retain. */
  firstRetainedId: number
  readonly #startsAfter: number
  readonly #ringSize: number
  readonly ring: EventRing

  /** Is empty at first, and takes the events after `head`. */
  constructor(
    { ringSize, maxRingBytes }: CheckedRedisOptions,
    { epoch, inheritedId }: EpochBounds,
    head: number,
  ) {
    this.epoch = epoch
    this.inheritedId = inheritedId
    this.firstRetainedId = head + 1
    this.#startsAfter = head
    this.#ringSize = ringSize
    const size = Math.min(ringSize, MAX_WINDOW_EVENTS)
    this.ring = new EventRing({ ringSize: size, maxRingBytes, startAfterId: head })
  }

  get head(): number {
    return this.ring.lastId
  }

  get bytes(): number {
    return this.ring.bytes
  }

  /** The oldest id that the stream retains, as far as this node knows. */
  get earliestAvailableId(): number {
    const { earliestId, size } = this.ring
    // A window that is not full and yet has lost events lost them to the byte cap, and so did the stream.
    const isFull = size === Math.min(this.#ringSize, MAX_WINDOW_EVENTS)
    const isCapped = !isFull && earliestId > this.#startsAfter + 1
    return Math.max(this.firstRetainedId, this.head + 1 - this.#ringSize, isCapped ? earliestId : 0)
  }

  append(event: BusEvent, bytes: number, mark: string): void {
    this.ring.append(event, bytes)
    this.mark = mark
  }

  view(): WindowView {
    const { epoch, inheritedId, head } = this
    return { epoch, inheritedId, head, earliestId: this.ring.earliestId, event: this.ring.view() }
  }

  clear(): void {
    this.ring.clear()
  }
}
