/*
 * The nesting limit for everything that is serialised. `JSON.parse` accepts any depth, but `JSON.stringify` overflows the stack at
 * a depth that varies with the runtime and the caller. Without a fixed limit, a value could be accepted once and fail ever after.
 */

import { createError } from './errors.ts'

/** Levels of arrays and objects in an event's data or in a message. `[]` has one. */
export const MAX_JSON_DEPTH = 512

/** For states and snapshots. They embed event data, and an event at its limit must not make them unusable. */
export const MAX_STATE_DEPTH = 1024

/** Whether JSON text is nested deeper than `limit`. Takes linear time, and accepts text that is not valid JSON. */
export function isTooDeep(json: string, limit: number = MAX_JSON_DEPTH): boolean {
  // Each level takes two brackets.
  if (json.length <= 2 * limit || countOf('{', json, limit) + countOf('[', json, limit) <= limit) return false
  let depth = 0
  for (let at = 0; at < json.length; at++) {
    const char = json[at]
    if (char === '"') at = endOfString(json, at)
    else if (char === ']' || char === '}') depth--
    else if ((char === '[' || char === '{') && ++depth > limit) return true
  }
  return false
}

/** Stops once there are more than `limit`. A search takes a tenth of the time of the walk that it may spare. */
export function countOf(char: string, text: string, limit: number = Infinity): number {
  let count = 0
  for (let at = text.indexOf(char); at >= 0 && count <= limit; at = text.indexOf(char, at + 1)) count++
  return count
}

function endOfString(json: string, start: number): number {
  for (let at = json.indexOf('"', start + 1); at >= 0; at = json.indexOf('"', at + 1)) {
    let backslashes = 0
    while (json[at - 1 - backslashes] === '\\') backslashes++
    if (backslashes % 2 === 0) return at
  }
  return json.length
}

/**
 * `JSON.stringify` within the nesting limit; `'null'` for a value that has no JSON. Throws a `RangeError` with
 * `code: 'too_deep'`, and whatever else `JSON.stringify` throws.
 */
export function toJson(value: unknown, limit: number = MAX_JSON_DEPTH): string {
  try {
    const json = JSON.stringify(value) ?? 'null'
    if (!isTooDeep(json, limit)) return json
  } catch (error) {
    // Engines have no common type for a stack overflow.
    if (!/call stack|too much recursion/.test((error as Error | undefined)?.message ?? '')) throw error
  }
  throw createError('too_deep', `JSON is nested more than ${limit} levels deep`, { type: RangeError })
}
