/* What any process can do to a ledger, whoever has the claim. */

import { cursorOf, highestIdOf, type Ledger, positionOf } from './ledger.ts'

/** A replica of the pattern `add` has started after the event `afterId`. */
export type Start = { readonly add: string; readonly afterId: number }

export type Change = Start | { readonly skip: number } | { readonly seek: number }

/** Returns the same ledger for a start that changes nothing. */
export function withChange(ledger: Ledger, change: Change): Ledger {
  if ('add' in change) return withStart(ledger, change)
  if ('skip' in change) {
    const kept = Object.entries(ledger.open).filter(([key]) => Number.parseInt(key, 10) !== change.skip)
    return { ...ledger, open: Object.fromEntries(kept) }
  }
  const cursors = ledger.cursors.map(({ pattern, replacedId }) => ({
    pattern,
    passedId: change.seek,
    replacedId: replacedId && 0,
  }))
  return { epoch: ledger.epoch, cursors, open: {}, dropped: ledger.dropped }
}

function withStart(ledger: Ledger, { add: pattern, afterId }: Start): Ledger {
  const known = cursorOf(ledger, pattern)
  // Of two replicas that start together, the earlier one counts, even if its link is slower.
  if (known && (known.addedId ?? 0) <= afterId) {
    if (known.replacedId === undefined && known.leftAt === undefined) return ledger
    const revived = { ...known, replacedId: undefined, leftAt: undefined }
    return { ...ledger, cursors: ledger.cursors.map((cursor) => (cursor === known ? revived : cursor)) }
  }
  const addedId = Math.min(afterId, highestIdOf(ledger))
  // No pattern is behind a new one. Otherwise the events that were left for it would pass for handled.
  const passedId = Math.min(addedId, positionOf(ledger, []))
  const isNew = !known && !ledger.dropped?.includes(pattern)
  const others = ledger.cursors
    .filter((cursor) => cursor !== known)
    .map((cursor) => (isNew ? { ...cursor, replacedId: cursor.replacedId ?? addedId } : cursor))
  const ahead = known && ([known.addedId ?? 0, known.passedId] as const)
  return { ...ledger, cursors: [...others, { pattern, passedId, addedId, ahead }] }
}
