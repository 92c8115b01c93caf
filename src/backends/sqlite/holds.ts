/* Which events a log keeps beyond its rings for stored states. See bus-internals/holds.ts. */

import { holdLost, MAX_HELD_BYTES, MAX_HELD_EVENTS, MAX_HELD_MS } from '../../bus-internals/holds.ts'
import { runSoon } from '../../util/run-soon.ts'
import type { KeptState, OpenLog } from './open-log.ts'
import type { Tables } from './tables.ts'

/** Checking the holds of a log may read all its events, so that is done when an ID passes a multiple of this, whatever process publishes it. */
const CHECK_STEP = 1000

export function isCheckDue(earlierId: number, id: number): boolean {
  return Math.floor(id / CHECK_STEP) !== Math.floor(earlierId / CHECK_STEP)
}

/** The oldest event that a stored state can still read, in the ring or held. */
export function firstReadableId({ firstId, expiredId }: OpenLog): number {
  return Math.max(firstId, expiredId + 1)
}

/** The bytes that a state may lack. 0 if the log holds nothing. As for the ring, the bus with the highest limits decides. */
function heldBytesLimit({ members }: OpenLog): number {
  return Math.max(0, ...Array.from(members, ({ maxHeldBytes }) => maxHeldBytes))
}

/**
 * The first event to keep for the states that no open projection stores, or `ringId` if they need no older one. Reports the names that have
 * exceeded a bound, so the caller must delete the events before the result.
 */
export function firstHeldId(tables: Tables, log: OpenLog, ringId: number): number {
  const { number, firstId, lastId, held } = log
  const ownLimit = heldBytesLimit(log)
  log.held = undefined
  if (ownLimit === 0) return ringId
  const open = new Set(Array.from(log.states, ({ name }) => name))
  const behind = tables
    .listStates(number)
    .map(({ name, lastEventId }) => ({ name, nextId: Math.max(lastEventId, 0) + 1 }))
    .filter(({ name, nextId }) => nextId >= firstId && nextId < ringId && !open.has(name))
    .sort((a, b) => a.nextId - b.nextId)
  const maxBytes = Math.min(ownLimit, MAX_HELD_BYTES)
  const lost: string[] = []
  for (const { name, nextId } of behind) {
    // Counting reads every row, so the rows that were deleted since the last count are left in it until that matters.
    let bytes =
      held && held.firstId <= nextId ? held.bytes + tables.bytesOf(number, held.lastId + 1, lastId) : Infinity
    if (bytes > maxBytes) bytes = tables.bytesOf(number, nextId, lastId)
    if (
      bytes <= maxBytes &&
      lastId - nextId < MAX_HELD_EVENTS &&
      tables.heldFor(number, nextId) <= MAX_HELD_MS
    ) {
      log.held = { firstId: nextId, lastId, bytes }
      break
    }
    // An explicit limit is no news to the user.
    if (bytes <= ownLimit) lost.push(name)
  }
  if (lost.length > 0) runSoon(() => report(log, lost))
  return log.held?.firstId ?? ringId
}

function report({ members }: OpenLog, names: readonly string[]): void {
  const error = holdLost(names)
  for (const member of [...members]) member.report({ type: 'callback_error', error })
}

/**
 * Whether the save of an open projection can wait although its next event has left the ring. A save takes time in proportion to the state, so
 * it waits for as many characters of events, which keeps an import linear. After a crash, those events must be well within the bounds of a hold.
 */
export function canPostponeSave(log: OpenLog, { storedId, lastSave }: KeptState): boolean {
  if (!lastSave || storedId === undefined || heldBytesLimit(log) < Infinity) return false
  const unsavedLength = log.appendedLength - lastSave.appendedLength
  // A character takes up to three bytes.
  return (
    unsavedLength < Math.min(lastSave.length, MAX_HELD_BYTES / 4) &&
    log.lastId - storedId < MAX_HELD_EVENTS / 2
  )
}
