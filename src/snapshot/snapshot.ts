/* A state together with the last event in it: what a client needs to go on from there. */

import { cursorText, readCursor } from '../protocol/cursor.ts'
import { createError, invalidArgument } from '../util/errors.ts'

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

/** The ring no longer has every event after a snapshot. */
export function snapshotTooOld(lastEventId: number): Error {
  const message =
    `the bus no longer has all events after ${lastEventId}, the last one in the state: pass storeAs or load to createProjection, ` +
    'increase ringSize, or await bus.catchUp() before you read bus.lastEventId'
  return createError('snapshot_too_old', message)
}
