/** A state together with the last event in it: what a client needs to go on from there. */

import { cursorText, readCursor } from '../protocol/cursor.ts'
import { createError, invalidArgument } from '../util/errors.ts'
import { after } from '../util/timer.ts'
import type { BusEvent } from './event.ts'

export interface Snapshot<State = unknown> {
  readonly data: State
  /** The ID of the last event that is in `data`, or 0. */
  readonly lastEventId: number
  /** The epoch of that ID. Default: the bus's epoch when the snapshot was requested. */
  readonly epoch?: string | undefined
}

/** A snapshot whose epoch is known. */
export interface PlacedSnapshot<State = unknown> extends Snapshot<State> {
  readonly epoch: string
}

/** A state that follows a bus, as `createProjection` of `./state` returns it. */
export interface ProjectedState<State = unknown> {
  readonly value: State
  /** The ID of the last event that is in `value`. */
  readonly lastEventId: number
  readonly epoch: string
  /** Resolves when `value` is usable, or rejects with the cause of the failure. */
  readonly ready: Promise<void>
}

/** A bus that keeps states of projections with its events, as that of `./sqlite`. */
export interface StateKeeper {
  /** The last event that the log has kept of an earlier epoch. 0 for the epoch of another log. */
  inheritedFrom(epoch: string): number
  /**
   * Returns the state that was stored under that name, or undefined if events after it are gone. Until `forget` is called,
   * `read` is asked for the current one, as often as it must be stored. `store` and `forget` have it stored now.
   */
  keepState(
    name: string,
    read: () => StateText | undefined,
  ): { readonly stored: StoredState | undefined; store(): void; forget(): void }
}

/** A state as JSON, and the last event in it. */
export interface StateText {
  readonly json: string
  readonly lastEventId: number
}

export interface StoredState {
  /** Undefined if nothing was stored yet. */
  readonly data: unknown
  readonly lastEventId: number
  /** All that came after it. */
  readonly events: readonly BusEvent[]
}

/** A bus that stores projection states on its server, such as the Redis bus. */
export interface RemoteStateKeeper {
  /** Returns the latest state stored under this name by any node, or null. */
  loadState(name: string): Promise<PlacedSnapshot | null>
  /** Does nothing if a newer state is already stored or the bus has been reset since. */
  saveState(name: string, snapshot: PlacedSnapshot): Promise<void>
  /** Makes `close` wait for an external save. */
  stayOpenFor(saving: Promise<void>): void
}

/** Checks what a user's function returned. Throws `TypeError`. */
export function checkSnapshot<State>(given: Snapshot<State>, defaultEpoch: string): PlacedSnapshot<State> {
  const { data, lastEventId, epoch } = given ?? {}
  const cursor = readCursor(cursorText(lastEventId, epoch ?? defaultEpoch))
  // Without `data`, the state is most likely there under another name.
  if (data === undefined || cursor?.epoch === undefined) {
    throw invalidArgument('a snapshot must be { data, lastEventId, epoch? }')
  }
  return { data, lastEventId: cursor.id, epoch: cursor.epoch }
}

/**
 * How long a user's function may take. One that waits for a lost connection may never return, and would leave its clients
 * without a state and without an error.
 */
const TIMEOUT_MS = 60_000

/**
 * Calls back when the promise of a user's function settles, or has taken too long: with `onError` also for what `onValue`
 * throws. The returned function withdraws that: a promise that never settles then holds nothing.
 */
export function whenSettled<T>(
  promise: Promise<T>,
  onValue: (value: T) => void,
  onError: (error: unknown) => void,
): () => void {
  type Callbacks = { readonly onValue: typeof onValue; readonly onError: typeof onError }
  let callbacks: Callbacks | undefined = { onValue, onError }
  const withdraw = () => {
    callbacks = undefined
    stopTimer()
  }
  const stopTimer = after(TIMEOUT_MS, () => {
    const late = callbacks
    withdraw()
    late?.onError(timedOut())
  })
  promise
    .finally(stopTimer)
    .then((value) => callbacks?.onValue(value))
    .catch((error) => callbacks?.onError(error))
  return withdraw
}

function timedOut(): Error {
  const message = `snapshot, load or save timed out after ${TIMEOUT_MS / 1000} seconds`
  return createError('snapshot_timed_out', message)
}

/** The ring no longer has every event after a snapshot. */
export function snapshotTooOld(lastEventId: number): Error {
  const message =
    `the bus no longer has all events after ${lastEventId}, the last one in the state: pass storeAs or load to createProjection, ` +
    'increase ringSize, or await bus.catchUp() before you read bus.lastEventId'
  return createError('snapshot_too_old', message)
}
