/* The rules of `trim` that all backends share. */

import { check } from '../../util/check.ts'
import { createError } from '../../util/errors.ts'
import { type OptionRules, readOptions } from '../../util/read-options.ts'

/** The options of a bus's `trim`. */
export interface TrimOptions {
  /**
   * Trims even if a state stored with `storeAs` lacks those events, and deletes that state, or gives its handler a gap. Default: false, so such a `trim` fails
   * with `projection_behind` and deletes nothing.
   *
   * The option has no effect on an in-memory bus.
   */
  force?: boolean | undefined
}

const TRIM_RULES = { force: { type: 'boolean', default: false } } as const satisfies OptionRules<TrimOptions>

/** Returns the option `force`. Throws with `code: 'invalid_argument'` or `'bus_closed'`. */
export function checkTrim(bus: { readonly closed: boolean }, toId: number, options: TrimOptions): boolean {
  check('toId', toId, 'number', 0)
  const { force } = readOptions(options, TRIM_RULES)
  // Doing nothing would leave the caller believing that stored events are gone.
  if (bus.closed) throw createError('bus_closed', 'trim requires an open bus')
  return force
}
