import type { BusEvent } from '../core/event.ts'
import type { PlacedSnapshot, Snapshot } from '../snapshot/snapshot.ts'
import type { OptionNames } from '../util/misspelled-options.ts'

export interface ProjectionOptions<State, Event = BusEvent> {
  /** The state before the first event. It is deeply frozen. */
  initial: State
  /**
   * Returns the next state without mutating the current one. Receives events as clients do, after a JSON round trip.
   */
  reduce: (state: State, event: Event) => State
  /**
   * Returns the starting state and the ID of its last event, or nothing to use `initial`. Called on creation and
   * whenever the bus loses events. Retried after a delay if it fails or takes longer than a minute.
   */
  load?: (() => LoadedSnapshot<State> | PromiseLike<LoadedSnapshot<State>>) | undefined
  /**
   * Persists the state for `load`. Called one second after an event with the latest state, and on close if there are
   * unsaved changes. Calls never overlap, and failures are retried. Requires `load`.
   */
  save?: ((snapshot: PlacedSnapshot<State>) => unknown) | undefined
  /**
   * Persists the state under this name on a persistent bus, so that it survives restarts. The name must be unique
   * per bus; change it when the behavior of `reduce` changes. `load` is then called only if the stored state is missing
   * or too old.
   */
  storeAs?: string | undefined
}

export const PROJECTION_OPTIONS: OptionNames<ProjectionOptions<unknown>> = {
  initial: true,
  reduce: true,
  load: true,
  save: true,
  storeAs: true,
}

export type LoadedSnapshot<State> = Snapshot<State> | null | undefined
