/* The JSON of a row: turns it back into events, and cuts events out of it. */

import type { BusEvent } from '../../core/api/event.ts'
import { lostEvent } from '../../core/api/lost-event.ts'
import { stamp } from '../../core/payload/encoding-cache.ts'
import { createError } from '../../util/errors.ts'

/** Earlier versions stored this for an event without a type. It cannot occur in valid JSON, not even inside a string. */
const MISSING_TYPE = ',"v":1,"type":undefined,'
const EMPTY_TYPE = ',"v":1,"type":"",'

export interface EventRow {
  readonly json: string
  /** When its first event was published. Undefined if the log had no `maxAgeMs`. */
  readonly time: number | undefined
}

export interface StoredEvents {
  readonly events: BusEvent[]
  /** The time of each event. */
  readonly times: (number | undefined)[]
  /** The last ID that the log has assigned, even if that event was deleted. */
  readonly lastId: number
}

/** Returns the events in order. Throws `SyntaxError` if the rows are damaged, or an event between two others is missing. */
export function parseEvents(rows: readonly EventRow[], epoch: string): StoredEvents {
  const parsed = rows.map(({ json, time }) => ({ row: parseRow(json), time }))
  parsed.sort((one, other) => (one.row[0]?.id ?? 0) - (other.row[0]?.id ?? 0))
  const events: BusEvent[] = []
  const times: (number | undefined)[] = []
  // Created before the loop. V8 optimizes that during the first call, and would deoptimize again and again at a literal after it.
  const stored = { events, times, lastId: 0 }
  for (const { row, time } of parsed) {
    for (const event of row) {
      if (stored.lastId !== 0 && event.id !== stored.lastId + 1) throw missingEvent(stored.lastId + 1)
      stored.lastId = event.id
      if (events.length === 0 && isTombstone(event)) continue
      events.push(Object.freeze(stamp(event.type === '' ? lostEvent(event.id, epoch) : event)))
      times.push(time)
    }
  }
  return stored
}

/**
 * The row that replaces the last event of a log when that is deleted, and shows which ID comes next. Versions without `trim` read it
 * as an event without a type, so they continue after it and announce it as lost.
 */
export function tombstoneRow(id: number): string {
  return `[{"id":${id}${EMPTY_TYPE}"deleted":true}]`
}

/** The IDs of a row's first and last event. For a tombstone, the first is the next ID. Throws `SyntaxError` if the row is damaged. */
export function idsOfRow(json: string): { firstId: number; lastId: number } {
  const events = parseRow(json)
  const [first, last] = [events[0], events.at(-1)]
  // The trace of `leaveTrace`.
  if (!first || !last) return { firstId: 1, lastId: 0 }
  return { firstId: isTombstone(first) ? first.id + 1 : first.id, lastId: last.id }
}

/** A row without its first `count` events. The others keep their text, since not all that is stored can be serialized again. */
export function dropEvents(json: string, count: number): string {
  let [depth, left, isInString] = [0, count, false]
  for (let at = 0; at < json.length; at++) {
    const char = json[at]
    if (char === '\\') at++
    else if (char === '"') isInString = !isInString
    else if (isInString) continue
    else if (char === '{' || char === '[') depth++
    else if (char === '}' || char === ']') depth--
    else if (char === ',' && depth === 1 && --left === 0) return `[${json.slice(at + 1)}`
  }
  throw damaged('a row lacks events')
}

function isTombstone(event: BusEvent): boolean {
  return event.type === '' && 'deleted' in event
}

function parseRow(json: string): BusEvent[] {
  const events = JSON.parse(json.replaceAll(MISSING_TYPE, EMPTY_TYPE)) as BusEvent[]
  if (!Array.isArray(events) || !events.every((event) => typeof event?.type === 'string')) {
    throw damaged('a row has no events')
  }
  return events
}

export function missingEvent(id: number): Error {
  return damaged(`event ${id} is missing`)
}

function damaged(message: string): Error {
  return createError('file_damaged', message, { type: SyntaxError })
}
