/*
 * A log keeps the events that a stored state lacks, even beyond its ring. See "Holds" in architecture.md. The bounds are
 * repeated in schema.sql and holds.lua.
 */

import { createError } from '../util/errors.ts'
import { quoted } from '../util/print-unhandled.ts'

export const MAX_HELD_EVENTS = 1_000_000
export const MAX_HELD_BYTES = 256 * 2 ** 20
/** Without progress. */
export const MAX_HELD_MS = 7 * 86_400_000

/** For stored states that have exceeded a bound, and whose next events were deleted. */
export function holdLost(names: readonly string[]): Error {
  const message =
    `the log has stopped holding events for the stored state of ${names.slice(0, 10).map(quoted).join(', ')}, which is too far behind. ` +
    'A handler will get a gap, and a projection must be rebuilt. If the name is no longer in use, nothing is lost'
  return createError('projection_behind', message, { names })
}
