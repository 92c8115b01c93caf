import { statesOf } from '../../../bus-internals/hub-of.ts'
import type { States } from '../../../bus-internals/states.ts'
import type { BusLike } from '../../../core/api/bus-like.ts'
import { createError, invalidArgument } from '../../../util/errors.ts'

/** Throws for a bus that does not allow this access to the states of handlers. */
export function positionsOf(bus: BusLike, access: 'read' | 'write'): States {
  const states = statesOf(bus)
  if (!states) throw invalidArgument('storeAs requires a SQLite, PostgreSQL or Redis bus')
  if (states.isReadOnly && access === 'write')
    throw createError('read_only', 'a handler with storeAs requires a bus without readOnly')
  if (states.canSwap || states.isReadOnly) return states
  throw createError(
    'backend_unsupported',
    'a handler with storeAs requires a log with loadState and swapState',
  )
}
