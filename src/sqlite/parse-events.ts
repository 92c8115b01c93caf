/* Turns the rows of a log back into events. */

import { stamp } from '../core/encoding-cache.ts'
import type { BusEvent } from '../core/event.ts'
import { lostEvent } from '../core/lost-event.ts'
import { createError } from '../util/errors.ts'

/** Earlier versions stored this for an event without a type. It cannot occur in valid JSON, not even inside a string. */
const MISSING_TYPE = ',"v":1,"type":undefined,'
const EMPTY_TYPE = ',"v":1,"type":"",'

/** Returns the events in order. Throws `SyntaxError` if the rows are damaged, or an event between two others is missing. */
export function parseEvents(rows: readonly string[], epoch: string): BusEvent[] {
  const events = rows.flatMap(parseRow).sort((one, other) => one.id - other.id)
  const firstId = events[0]?.id ?? 1
  const gap = events.findIndex((event, at) => event.id !== firstId + at)
  if (gap >= 0) throw createError('file_damaged', `event ${firstId + gap} is missing`, { type: SyntaxError })
  return events.map((event) => Object.freeze(stamp(event.type === '' ? lostEvent(event.id, epoch) : event)))
}

function parseRow(json: string): BusEvent[] {
  const events = JSON.parse(json.replaceAll(MISSING_TYPE, EMPTY_TYPE)) as BusEvent[]
  if (!Array.isArray(events) || !events.every((event) => typeof event?.type === 'string')) {
    throw createError('file_damaged', 'a row has no events', { type: SyntaxError })
  }
  return events
}
