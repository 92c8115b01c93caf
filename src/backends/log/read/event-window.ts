import type { BusEvent } from '../../../core/api/event.ts'
import { EventRing, type RingSpan, type RingView } from '../../../core/retention/ring.ts'
import type { EpochBounds } from '../entries.ts'
import type { CheckedLogOptions } from '../options.ts'
import type { LogPosition } from '../shared-log.ts'

/** How many events a process keeps in memory. Older ones are read from the log. */
const MAX_WINDOW_EVENTS = 1024

/** A window at one moment: the events from `earliestId` to `head`, however far the window moves on. */
export interface WindowView extends EpochBounds {
  readonly earliestId: number
  readonly head: number
  readonly event: RingView
  readonly span: RingSpan
}

/** The newest events of a log, without a hole, shared by all subscribers of one bus. */
export class EventWindow {
  readonly epoch: string
  readonly inheritedId: number
  readonly ring: EventRing
  /** The dedup key of the last event; empty if unknown. */
  dedupKey = ''
  /** The oldest ID that the log retained at the last sync. */
  firstRetainedId: number
  /** Older events are known to exceed `maxRingBytes`. */
  firstIdWithinBytes = 0
  readonly #options: CheckedLogOptions

  /** Starts empty, and takes the events after `head`. */
  constructor(options: CheckedLogOptions, { epoch, inheritedId }: EpochBounds, head: number) {
    this.epoch = epoch
    this.inheritedId = inheritedId
    this.firstRetainedId = head + 1
    this.#options = options
    const ringSize = Math.min(options.ringSize, MAX_WINDOW_EVENTS)
    this.ring = new EventRing({ ringSize, maxRingBytes: options.maxRingBytes, startAfterId: head })
  }

  get head(): number {
    return this.ring.lastId
  }

  get position(): LogPosition {
    return { epoch: this.epoch, lastId: this.head, dedupKey: this.dedupKey }
  }

  /** The oldest ID that the log retains, as far as this bus knows. */
  get earliestAvailableId(): number {
    return Math.max(this.firstRetainedId, this.firstIdWithinBytes, this.head + 1 - this.#options.ringSize)
  }

  append(event: BusEvent, bytes: number, dedupKey: string): void {
    const { ring } = this
    const exceedsBytes = ring.bytes + bytes > this.#options.maxRingBytes
    // Not `ring.earliestId`: what a registry's `maxTotalBytes` drops from memory is still in the log.
    const earliestId = ring.append(event, bytes)
    if (exceedsBytes) this.firstIdWithinBytes = earliestId
    this.dedupKey = dedupKey
  }

  view(): WindowView {
    const { epoch, inheritedId, head, ring } = this
    return { epoch, inheritedId, head, earliestId: ring.earliestId, event: ring.view(), span: ring.span }
  }
}
