/* The state of a projection or a store, and the way in which its reducer changes it. */

import type { BusEvent } from '../../core/api/event.ts'
import { freezeState } from './freeze.ts'
import { nextState, type Reducer } from './next-state.ts'

export interface ReducedState<State> {
  /** Later events do not change what this has returned. */
  value: State
  /** How long to wait between reads while events arrive, if a read makes the next event costly. */
  readonly pauseMs: number
  /** Returns whether the state has changed. Throws like `nextState`, and then leaves it as it was. */
  apply(event: BusEvent): boolean
}

/** Lets a reducer bring its own kind of state, so that only the pages that import it bundle that code. */
export interface OwnState<State> {
  readonly reduce: unknown
  create(initial: State): ReducedState<State>
}

/** The same in an imported and a required copy of this package. */
export const OWN_STATE: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.ownState')

export function ownStateOf<State>(reduce: Reducer<State>['reduce']): OwnState<State> | undefined {
  const own = (reduce as unknown as Record<symbol, OwnState<State> | undefined>)[OWN_STATE]
  // A spy or a Proxy passes the property on, but must not be bypassed.
  return own?.reduce === reduce ? own : undefined
}

/** Freezes `initial`, and starts from it. */
export function reducedState<State>(definition: Reducer<State>, initial: State): ReducedState<State> {
  freezeState(initial)
  return (
    ownStateOf(definition.reduce)?.create(initial) ?? {
      value: initial,
      pauseMs: 0,
      apply(event) {
        const last = this.value
        this.value = nextState(definition, last, event)
        return !Object.is(last, this.value)
      },
    }
  )
}
