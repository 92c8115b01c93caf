/*
 * A replay: what a resumed subscriber reads before its live events. One `state_resync_required` where events are gone, the
 * retained events after the cursor, then `replay_complete`.
 */

import type { Cursor } from '../protocol/cursor.ts'
import {
  type BusEvent,
  controlFrame,
  type Frame,
  type ReplayComplete,
  type StateResyncRequired,
} from './event.ts'
import { lossOf } from './lost-event.ts'
import type { RingView } from './ring.ts'
import type { ReplayRun } from './subscription.ts'

/** The subscriber, where it has a filter. */
interface FilteringSubscriber {
  passes(event: BusEvent): boolean
}

/** The epoch of a log, and the first and the last id that can be had from it. */
export interface RetainedRange {
  readonly epoch: string
  readonly earliestAvailableId: number
  readonly lastEventId: number
}

/** The rule of resuming, for every backend. Returns the resync frame for this cursor, or undefined if no event is missing. */
export function resyncFor(
  cursor: number,
  cursorEpoch: string,
  { epoch, earliestAvailableId, lastEventId }: RetainedRange,
): StateResyncRequired | undefined {
  const isOtherEpoch = cursorEpoch !== epoch
  const isReset = isOtherEpoch || cursor > lastEventId
  // Judged by the earliest id and not by what the ring holds: an empty ring does not show what has left it.
  if (!isReset && cursor + 1 >= earliestAvailableId) return undefined
  return controlFrame('state_resync_required', {
    reason: isReset ? 'epoch_reset' : 'ring_evicted',
    lastDeliveredId: cursor,
    earliestAvailableId,
    epoch,
    ...(isOtherEpoch && { detail: 'epoch_mismatch' }),
  })
}

/** The position of a reader that has been told of this gap. */
export function cursorAfterGap({ data }: StateResyncRequired): Required<Cursor> {
  return { id: data.earliestAvailableId - 1, epoch: data.epoch }
}

/** The cursor that a subscriber starts from. Undefined: it gets live events alone. */
export function startCursor(
  { lastEventId, last }: { readonly lastEventId?: number | undefined; readonly last?: number | undefined },
  { lastEventId: head, earliestAvailableId }: Omit<RetainedRange, 'epoch'>,
): number | undefined {
  return lastEventId ?? (last === undefined ? last : Math.max(head - last, earliestAvailableId - 1))
}

/** `lastReplayedEventId` is left out where no event passed. */
export function replayComplete(replayedCount: number, lastReplayedEventId: number): ReplayComplete {
  return controlFrame(
    'replay_complete',
    replayedCount ? { replayedCount, lastReplayedEventId } : { replayedCount },
  )
}

/**
 * The order of a replay's frames, for every backend. A subclass supplies the events.
 *
 * It is a hand-written iterator: a generator takes 600 bytes more for each subscriber, and twice the time for each event.
 */
export abstract class Replay implements ReplayRun {
  position: number
  done = false
  /** Read before the next event. */
  protected unreadResync: StateResyncRequired | undefined
  readonly #subscriber: FilteringSubscriber | undefined
  #replayedCount = 0
  #lastReplayedEventId = 0

  constructor(cursor: number, subscriber: FilteringSubscriber | undefined) {
    this.position = cursor
    this.#subscriber = subscriber
  }

  abstract next(): IteratorResult<Frame, undefined>

  [Symbol.iterator](): this {
    return this
  }

  /** Returns the event with this ID, or undefined if it has to be loaded first. */
  protected abstract takeEvent(id: number): BusEvent | undefined

  /** Sets `done` and releases the events, since the subscription holds on to its replay. */
  protected abstract finish(): void

  /** The next frame of a replay that ends with the event `head`. Undefined if it is done, or `takeEvent` returned nothing. */
  protected nextFrame(head: number): Frame | undefined {
    while (!this.done) {
      const resync = this.unreadResync
      if (resync) {
        this.unreadResync = undefined
        this.position = resync.data.earliestAvailableId - 1
        return resync
      }
      if (this.position >= head) {
        this.finish()
        return replayComplete(this.#replayedCount, this.#lastReplayedEventId)
      }
      const event = this.takeEvent(this.position + 1)
      if (!event) break
      const loss = lossOf(event)
      if (loss) {
        this.position = event.id
        return loss
      }
      const passed = this.#subscriber === undefined || this.#subscriber.passes(event)
      // The filter is user code, and may have ended the subscription. Then this event was not delivered.
      if (this.done) break
      this.position = event.id
      if (!passed) continue
      this.#replayedCount++
      this.#lastReplayedEventId = event.id
      return event
    }
    return undefined
  }
}

/** A replay from memory. It is complete however slowly it is read, since its view of the ring does not change. */
export class RingReplay extends Replay {
  #ring: RingView | undefined
  readonly #head: number

  /** Replays the events after `cursor` up to `head`, led by `resync` where there is one. */
  constructor(
    ring: RingView,
    cursor: number,
    head: number,
    resync: StateResyncRequired | undefined,
    subscriber: FilteringSubscriber | undefined,
  ) {
    super(cursor, subscriber)
    this.#ring = ring
    this.#head = head
    this.unreadResync = resync
  }

  get resync(): StateResyncRequired | undefined {
    return this.unreadResync
  }

  next(): IteratorResult<Frame, undefined> {
    const value = this.nextFrame(this.#head)
    return value ? { value, done: false } : { value, done: true }
  }

  protected takeEvent(id: number): BusEvent {
    return (this.#ring as RingView)(id)
  }

  protected finish(): void {
    this.done = true
    this.#ring = undefined
  }
}
