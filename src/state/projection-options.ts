import type { BusEvent } from '../core/event.ts'
import type { PlacedSnapshot, Snapshot } from '../snapshot/snapshot.ts'
import { bindContext } from '../util/async-context.ts'
import { checkName } from '../util/check.ts'
import { invalidArgument } from '../util/errors.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'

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

export type LoadedSnapshot<State> = Snapshot<State> | null | undefined

const PROJECTION_RULES = {
  initial: {},
  reduce: { type: 'function', required: true },
  load: { type: 'function' },
  save: { type: 'function' },
  storeAs: { type: 'string' },
} as const satisfies OptionRules<ProjectionOptions<unknown>>

/** Binds the callbacks to the caller's async context. Throws `TypeError` or `RangeError` naming the option. */
export function checkProjectionOptions<State>(options: ProjectionOptions<State>): ProjectionOptions<State> {
  const { initial, reduce, load, save, storeAs } = readOptions(options, PROJECTION_RULES)
  if (save && !load) throw invalidArgument('save requires load')
  if (storeAs !== undefined) {
    if (save) throw invalidArgument('storeAs cannot be combined with save')
    checkName('storeAs', storeAs)
  }
  if (initial === undefined) throw invalidArgument('initial must be a JSON value, such as null')
  return {
    initial,
    storeAs,
    reduce: bindContext(reduce.bind(options)),
    load: bindContext(load?.bind(options)),
    save: bindContext(save?.bind(options)),
  }
}
