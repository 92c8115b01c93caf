/*
 * An idempotency key is stored inside the JSON of its event, as a repeated member: `{"id":7,"v":"the key","v":1,…}`.
 *
 * `JSON.parse` keeps the last value, so no release shows the key to a subscriber, and every release deletes it with its event. A
 * table of keys would double the writes of a publish, and adding a column to a STRICT table reads all of it.
 */

import type { EventRow } from './parse-events.ts'

/** An event's data cannot match: `JSON.stringify` repeats no member, and escapes the quotes in strings. */
const KEYED_EVENT = /\{"id":(\d+),"v":("(?:[^"\\]|\\.){1,1536}"),"v":1,/g

/** A row without this text has no key. */
export const AFTER_KEY = '","v":1,'

export function withKey(json: string, key: string | undefined): string {
  if (key === undefined) return json
  const afterId = json.indexOf(',')
  return `${json.slice(0, afterId)},"v":${JSON.stringify(key)}${json.slice(afterId)}`
}

/** Whether the event with this ID is in the row, and has the key. */
export function hasKey({ json }: EventRow, id: number, key: string): boolean {
  return json.includes(withKey(`{"id":${id},"v":1,`, key))
}

/** The keys in these rows, by the ID of their event. */
export function keysOf(rows: readonly EventRow[]): Map<number, string> {
  const keys = new Map<number, string>()
  for (const { json } of rows) {
    if (!json.includes(AFTER_KEY)) continue
    for (const [, id, key] of json.matchAll(KEYED_EVENT)) keys.set(Number(id), JSON.parse(key as string))
  }
  return keys
}
