/* Keeps `trim` from deleting events that the stored state of a projection still needs. That loss would be permanent. */

import { createError } from '../../util/errors.ts'
import { quoted } from '../../util/print-unhandled.ts'

export interface StatePosition {
  readonly name: string
  /** The last event that the state and the log have in common. */
  readonly lastEventId: number
}

/** Whether a state can continue from the events from `firstId` on, but not from those after `toId`. */
export function needsEvents({ lastEventId }: StatePosition, firstId: number, toId: number): boolean {
  return lastEventId < toId && lastEventId + 1 >= firstId
}

/** The error for states that need some of these events. Undefined without any. */
export function statesBehind(
  states: readonly StatePosition[],
  firstId: number,
  toId: number,
): Error | undefined {
  const behind = states.filter((state) => needsEvents(state, firstId, toId))
  if (behind.length === 0) return undefined
  const names = behind.map(({ name }) => name)
  const message =
    `nothing was trimmed, because the stored state of ${names.slice(0, 10).map(quoted).join(', ')} lacks events up to ${toId}. ` +
    'Create that projection on this bus first, or pass { force: true } to delete its state'
  return createError('projection_behind', message, { names })
}
