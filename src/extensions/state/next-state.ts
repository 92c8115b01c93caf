/* Applies an event, on both ends alike. */

import type { BusEvent } from '../../core/api/event.ts'
import { createError } from '../../util/errors.ts'

/** The part of a definition that both ends share. */
export interface Reducer<State> {
  reduce(state: State, event: BusEvent): State
}

/** Returns the state after an event. Throws what `reduce` throws, and `no_state` where it returns none. */
export function nextState<State>(definition: Reducer<State>, state: State, event: BusEvent): State {
  const next: unknown = definition.reduce(state, event)
  // Most often, a branch has no `return`, or no branch is for this type.
  if (next === undefined || next instanceof Promise) {
    const message = `reduce must return the state, even if nothing changes. For "${event.type}" it returned ${next}`
    throw createError('no_state', message, { type: TypeError })
  }
  return next as State
}
