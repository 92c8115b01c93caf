/*
 * The cursors of a ledger as the first release stores them: one `passedId` and a list of patterns.
 *
 * During a deploy, that release rewrites the state and keeps only those two. So a cursor that is behind goes into the list, inside a pattern
 * that matches nothing.
 */

import { isAwaited } from './cursors.ts'
import { type Cursor, highestIdOf, type Ledger } from './ledger.ts'

/** No event type has a line break. */
const NO_TYPE = '\n'

interface Note {
  readonly cursor?: Cursor
  /** After this event, the first release skips none for a listed pattern. */
  readonly toId?: number | undefined
}

/** `added` is the pattern of a change. The owner may be further than the ledger says, and so may have passed its cursor. */
export function patternsOf(ledger: Ledger, added?: string): string[] {
  const highestId = highestIdOf(ledger)
  const notes = ledger.cursors
    .filter(({ pattern, passedId }) => passedId < highestId || pattern === added)
    .map((cursor) => JSON.stringify({ type: NO_TYPE, cursor, toId: added ? undefined : highestId }))
  return [...ledger.cursors.filter(isAwaited).map(({ pattern }) => pattern), ...notes]
}

export function cursorsOf({
  passedId,
  patterns,
}: {
  passedId: number
  patterns: readonly string[]
}): Cursor[] {
  const listed = patterns.filter((pattern) => !JSON.parse(pattern).cursor)
  const cursors = new Map<string, Cursor>(
    listed.map((pattern) => [
      pattern,
      { pattern, passedId, replacedId: pattern === listed.at(-1) ? undefined : 0 },
    ]),
  )
  for (const { cursor, toId } of patterns.map((pattern): Note => JSON.parse(pattern))) {
    if (!cursor) continue
    const isServed = toId !== undefined && listed.includes(cursor.pattern)
    cursors.set(cursor.pattern, isServed ? { ...cursor, ahead: [toId, passedId], leftAt: undefined } : cursor)
  }
  return [...cursors.values()]
}
