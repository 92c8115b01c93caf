/* Converts between events and what a driver stores. Another program may have written that, so nothing is taken on trust. */

import type { BusEvent } from '../../core/api/event.ts'
import { checkType, type Draft, type Rejection, rejection } from '../../core/payload/draft.ts'
import { membersJson, sizeOf, stamp } from '../../core/payload/encoding-cache.ts'
import { cursorText, readCursor } from '../../protocol/cursor.ts'
import { eventTooLarge, invalidLog } from './errors.ts'
import type { LogBounds, LogEntry } from './shared-log.ts'

/** The entries of an epoch are those that carry its name, and those up to `inheritedId`. */
export type EpochBounds = Pick<LogBounds, 'epoch' | 'inheritedId'>

export function isOfEpoch(entry: LogEntry, { epoch, inheritedId }: EpochBounds): boolean {
  return entry.epoch === epoch || entry.id <= inheritedId
}

/** What a draft's ID adds to its size. */
const ID_LENGTH = '"id":0,'.length

/** The JSON of a measured draft, without the ID. Throws a `RangeError` with `code: 'event_too_large'`. */
export function storedJsonOf(draft: Draft, maxEventBytes: number): string {
  const json = `{${membersJson(draft)}`
  // A character takes at most three bytes, so most events need no measuring.
  if ((json.length + ID_LENGTH) * 3 > maxEventBytes && sizeOf(draft) > maxEventBytes) {
    throw eventTooLarge(sizeOf(draft), maxEventBytes)
  }
  return json
}

/** An event as every process has it: after a JSON round trip. */
export function parseEvent(id: number, json: string): BusEvent {
  return Object.freeze(stamp(JSON.parse(`{"id":${id},${json.slice(1)}`)))
}

/** Returns a rejection if `publish` would have refused the event, or if it belongs to another epoch. */
export function readEntry(entry: LogEntry, bounds: EpochBounds): BusEvent | Rejection {
  if (!isOfEpoch(entry, bounds)) return rejection('invalid_input')
  try {
    const event = parseEvent(entry.id, entry.json)
    return checkType(event.type) ?? (event.id === entry.id ? event : rejection('invalid_input', event.type))
  } catch {
    return rejection('invalid_input')
  }
}

/** Database clients return big integers as strings, which would break every comparison silently. */
export function checkId(what: string, id: number): number {
  if (Number.isInteger(id) && id >= 0) return id
  throw invalidLog(`${what} must be a non-negative integer, got ${typeof id === 'number' ? id : typeof id}`)
}

export function checkBounds(bounds: LogBounds): LogBounds {
  for (const name of ['inheritedId', 'firstId', 'lastId'] as const)
    checkId(`${name} from sync`, bounds?.[name])
  if (bounds.firstHeldId !== undefined) checkId('firstHeldId from sync', bounds.firstHeldId)
  // It becomes part of the `id:` lines of event streams.
  if (readCursor(cursorText(0, bounds.epoch))?.epoch === undefined) {
    throw invalidLog('epoch from sync must match [A-Za-z0-9_-]{1,64}')
  }
  return bounds
}

/** Entries outside the range would make a reader go in circles. */
export function checkPage(entries: readonly LogEntry[], afterId: number, toId: number): readonly LogEntry[] {
  if (!Array.isArray(entries)) throw invalidLog('read must return an array')
  let previous = afterId
  for (const entry of entries) {
    const id = checkId('id from read', entry?.id)
    if (id <= previous || id > toId)
      throw invalidLog(`read(${afterId}, ${toId}) returned ID ${id} after ${previous}`)
    previous = id
  }
  return entries
}
