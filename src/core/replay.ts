/*
 * A replay in memory: what a resumed subscriber reads before its live events. One `state_resync_required` where events are
 * gone, the retained events after the cursor, then `replay_complete`.
 *
 * Events are taken from the ring as the subscriber reads. However slowly that is, the replay is complete: the ring keeps what
 * a reader may still ask for.
 */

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

/** An iterator written by hand: a generator takes 600 bytes more for each subscriber, and twice the time for each event. */
export class Replay implements ReplayRun {
  position: number
  done = false
  resync: StateResyncRequired | undefined
  #ring: RingView | undefined
  readonly #head: number
  readonly #subscriber: FilteringSubscriber | undefined
  #replayedCount = 0
  #lastReplayedEventId = 0

  /** Replays the events after `cursor` up to `head`, led by `resync` where there is one. */
  constructor(
    ring: RingView,
    cursor: number,
    head: number,
    resync: StateResyncRequired | undefined,
    subscriber: FilteringSubscriber | undefined,
  ) {
    this.#ring = ring
    this.position = cursor
    this.#head = head
    this.resync = resync
    this.#subscriber = subscriber
  }

  next(): IteratorResult<Frame, undefined> {
    const resync = this.resync
    if (resync) {
      this.resync = undefined
      this.position = resync.data.earliestAvailableId - 1
      return { value: resync, done: false }
    }
    while (!this.done && this.position < this.#head) {
      const id = this.position + 1
      const event = (this.#ring as RingView)(id)
      const loss = lossOf(event)
      if (loss) {
        this.position = id
        return { value: loss, done: false }
      }
      const passed = this.#subscriber === undefined || this.#subscriber.passes(event)
      // The filter is user code, and may have ended the subscription: then this event was not handed out.
      if (this.done) break
      this.position = id
      if (!passed) continue
      this.#replayedCount++
      this.#lastReplayedEventId = id
      return { value: event, done: false }
    }
    if (this.done) return { value: undefined, done: true }
    this.done = true
    // The subscription keeps its replay, and must not keep the ring with it.
    this.#ring = undefined
    return { value: replayComplete(this.#replayedCount, this.#lastReplayedEventId), done: false }
  }

  [Symbol.iterator](): this {
    return this
  }
}
