/* Judges a snapshot that differs from the state at its ID. A query that runs after the ID was read may see later events. */

import type { BusEvent } from '../core/api/event.ts'
import { isEqual, overJson } from './values.ts'

export interface SnapshotLead {
  /** The last event that the snapshot includes. */
  readonly eventId: number
  /** A client that applies the included events again gets the right state. */
  readonly isHarmless: boolean
}

type Reduce = (state: unknown, event: BusEvent) => unknown

/**
 * Returns undefined unless each top-level member of the snapshot is that of `state`, or of the state after some of `nextEvents`.
 * Members may differ in how many they include, since each may have its own query. `reduce` may mutate `state`.
 */
export function leadOf(
  snapshot: unknown,
  state: unknown,
  nextEvents: readonly BusEvent[],
  reduce: Reduce,
): SnapshotLead | undefined {
  const json = overJson(state)
  const hasMembers = isRecord(snapshot) && isRecord(json)
  const memberOf = (value: unknown, key: string): unknown => (hasMembers ? Object(value)[key] : value)
  const differing = (keys: string[], other: unknown): string[] =>
    keys.filter((key) => !isEqual(memberOf(snapshot, key), memberOf(other, key)))

  let unexplained = differing(hasMembers ? Object.keys({ ...json, ...snapshot }) : [''], json)
  let expected = state
  let clientState = overJson(snapshot)
  let eventId: number | undefined
  let hasClientFailed = false
  for (const event of nextEvents) {
    expected = reduce(expected, event)
    try {
      clientState = reduce(clientState, event)
    } catch {
      // A reducer may refuse an event that its state already has. That is the snapshot's fault.
      hasClientFailed = true
    }
    const expectedJson = overJson(expected)
    unexplained = differing(unexplained, expectedJson)
    if (unexplained.length > 0) continue
    eventId ??= event.id
    if (hasClientFailed) break
    if (isEqual(overJson(clientState), expectedJson)) return { eventId, isHarmless: true }
  }
  return eventId === undefined ? undefined : { eventId, isHarmless: false }
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
