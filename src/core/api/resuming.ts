/* Where a subscriber starts, what counts as a gap, and the frames that say so. */

import type { Cursor } from '../../protocol/cursor.ts'
import { controlFrame, type ReplayComplete, type StateResyncRequired } from './event.ts'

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
