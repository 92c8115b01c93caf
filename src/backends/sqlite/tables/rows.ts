/*
 * The JSON of a row: an array of events with consecutive IDs, one on each line. Rows of earlier releases have no line breaks.
 *
 * An idempotency key is stored inside its event, as a repeated member: `{"id":7,"v":"the key","v":1,…}`. `JSON.parse` keeps the last value.
 */

import type { LogEntry } from '../../log/shared-log.ts'

export interface Row {
  readonly lastId: number
  readonly json: string
  /** `<dedupKey> <the ID before the batch>`. Null if an earlier release wrote the row. */
  readonly batch: string | null
}

/** Up to the members of the event itself. */
const HEAD = /^\{"id":\d+,(?:"v":("(?:[^"\\]|\\.)*"),(?="v":1,))?/

/** What a key adds to its event, besides its own JSON. */
export const KEY_BYTES = 5

/** `json` is an event without its ID. */
export function textOf(id: number, json: string, key: string | undefined): string {
  return `{"id":${id},${key ? `"v":${JSON.stringify(key)},` : ''}${json.slice(1)}`
}

export function joinRow(texts: readonly string[]): string {
  return `[${texts.join(',\n')}]`
}

/** Takes the place of the last event of a log when that is deleted, and shows earlier releases which ID comes next. */
export function tombstoneRow(id: number): string {
  return `[{"id":${id},"v":1,"type":"","deleted":true}]`
}

/** The ID of a row's first event, or the next ID for a tombstone. NaN if the row is damaged. */
export function firstIdOf(json: string): number {
  const id = Number(/^\[\s?\{"id":(\d+),/.exec(json)?.[1])
  return json === tombstoneRow(id) ? id + 1 : id
}

/** The text of each event. None if the row is damaged. */
export function splitRow({ lastId, json, batch }: Row): string[] {
  const texts = batch === null ? splitArray(json) : json.slice(1, -1).trimStart().split(',\n')
  return firstIdOf(json) + texts.length - 1 === lastId ? texts : []
}

/** The idempotency key of an event, as JSON. */
export function keyOf(text: string): string | undefined {
  return HEAD.exec(text)?.[1]
}

export function bytesOf(text: string): number {
  const key = keyOf(text)
  return Buffer.byteLength(text) - (key ? Buffer.byteLength(key) + KEY_BYTES : 0)
}

export function dedupKeyOf(batch: string | null, id: number): string {
  if (batch === null) return `0.${id}`
  const space = batch.indexOf(' ')
  return `${batch.slice(0, space)}.${id - Number(batch.slice(space + 1))}`
}

export function entryOf(text: string, id: number, epoch: string, batch: string | null): LogEntry {
  return { id, epoch, json: text.replace(HEAD, '{'), dedupKey: dedupKeyOf(batch, id) }
}

/** The events keep their text, since not all that is stored can be serialized again. */
function splitArray(json: string): string[] {
  const texts: string[] = []
  let [depth, start, isInString] = [0, 0, false]
  for (let at = 0; at < json.length; at++) {
    const char = json[at]
    if (char === '\\') at++
    else if (char === '"') isInString = !isInString
    else if (isInString) continue
    else if (char === '{' && depth++ === 0) start = at
    else if (char === '}' && --depth === 0) texts.push(json.slice(start, at + 1))
  }
  return texts
}
