import type { BusEvent } from '../../core/event.ts'
import { bindContext } from '../../util/async-context.ts'
import { checkName } from '../../util/check.ts'
import { invalidArgument } from '../../util/errors.ts'
import { type OptionRules, readOptions } from '../../util/read-options.ts'
import type { PlacedSnapshot, Snapshot } from '../snapshot/snapshot.ts'

/** The options of `createProjection`. `initial` and `reduce` can be shared with `createStore`. */
export interface ProjectionOptions<State, Event = BusEvent> {
  /** The state before the first event: a JSON value, not `undefined`. It is deeply frozen. */
  initial: State
  /**
   * Returns the next state without mutating the current one. Receives events as clients do, after a JSON round trip. If it throws, or
   * returns `undefined` or a promise (`code: 'no_state'`), the projection stops for good at the previous state.
   */
  reduce: (state: State, event: Event) => State
  /**
   * Returns the starting state and the ID of its last event, or nothing to use `initial`. Called on creation and whenever the bus
   * loses events. If it fails, takes longer than a minute, or returns a state older than the retained events, `ready` rejects and it
   * is retried after 1 to 30 seconds.
   *
   * Return the `epoch` that `save` was given. An in-memory bus has a new one after a restart: the state is then kept, and all
   * new events are applied to it. Without `epoch`, those up to `lastEventId` would be skipped.
   */
  load?: (() => LoadedSnapshot<State> | PromiseLike<LoadedSnapshot<State>>) | undefined
  /**
   * Persists `{ data, lastEventId, epoch }` for `load`. Called one second after an event with the latest state (less often if
   * it blocks the event loop), and on close if there are unsaved changes. Calls never overlap. A failure is reported as
   * `callback_error` and retried, except on close. Requires `load`, and cannot be combined with `storeAs`.
   *
   * Only the `close()` of a bus on a shared log, such as Redis or PostgreSQL, waits for an asynchronous save. On other buses,
   * await the last one yourself before the process exits.
   */
  save?: ((snapshot: PlacedSnapshot<State>) => unknown) | undefined
  /**
   * Stores the state under this name in the bus's backend, so that it survives restarts. Requires a SQLite, PostgreSQL or Redis
   * bus, or a `SharedLog` that stores states. No other open projection of the bus may have the name; change it when the behavior of
   * `reduce` changes. `load` is then called only if the stored state is missing or too old. On a shared log with `maxAgeMs`,
   * omitting `load` reports the warning `state_may_expire`.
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
