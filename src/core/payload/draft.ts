/*
 * Turns what a publisher gave into an event that lacks only its id. Getters, schemas and `toJSON` are user code, which may
 * publish or close the bus. So they run here, before the event has its place in the order.
 */

import type { Diagnostic, RejectionReason } from '../api/diagnostics.ts'
import { type BusEvent, EVENT_SCHEMA_VERSION, isReservedType } from '../api/event.ts'
import { type CheckedSchemas, validate } from '../api/schemas.ts'
import { memoryOfPrimitive } from '../memory/memory-of.ts'
import { Copier } from './copy-data.ts'
import { cacheJson, keysAfterData, stamp, weightOf } from './encoding-cache.ts'
import { type Members, membersOf } from './members.ts'

/** An event whose id is still 0, and which is not frozen. */
export type Draft = { -readonly [Key in keyof BusEvent]: BusEvent[Key] }

export type Rejection = Extract<Diagnostic, { type: 'event_rejected' }> & { readonly id?: undefined }

/** The estimated memory of an event without its values, and of its encoding cache. */
export const ENVELOPE_BYTES = 192

/** A type must fit into the `event:` line of an event stream. */
const VALID_TYPE = /^[^\r\n\0]+$/

/** Bursts have one type, and checking it takes a tenth of a publish. */
let lastValidType: string | undefined

/**
 * Reads each key of the input once, and copies its plain data. With `measured` it makes the event's JSON, too, and refuses what JSON
 * cannot carry. With `'json'`, the caller keeps only that JSON, so `data` needs no copy.
 */
export function draftOf(
  input: unknown,
  measured: boolean | 'json',
  schemas?: CheckedSchemas,
): Draft | Rejection {
  const copier = new Copier()
  const read = readInput(input, copier)
  if (read.id === undefined) return read
  if (schemas) {
    const result = validate(schemas, read, input as object)
    if (result.issues) return { ...rejection(result.reason, read.type), issues: result.issues }
    read.data = result.value
  }
  // After the schema, whose output may share objects with its input or with its defaults.
  if (measured !== 'json') read.data = copier.copy(read.data)
  // Outside the `try`, within which the compiler does not inline `super`: publishing would take a fifth longer.
  const draft = stamp(read)
  try {
    if (measured) cacheJson(draft)
    if (measured !== 'json') weightOf(draft, copier.bytes + ENVELOPE_BYTES + memoryOfPrimitive(draft.type))
    return draft
  } catch {
    return rejection('not_serialisable', draft.type)
  }
}

function readInput(input: unknown, copier: Copier): Draft | Rejection {
  let eventType: string | undefined
  try {
    const { type, data } = input as Draft
    if (typeof input !== 'object') return rejection('invalid_input')
    const invalid = checkType(type)
    if (invalid) return invalid
    eventType = type
    // The empty spread leaves room in the object for the stamp. Without that room, each retained event takes 32 bytes more.
    const draft: Draft = { id: 0, v: EVENT_SCHEMA_VERSION, type, data, ...NO_KEYS }
    const members = membersOf(input as Draft)
    if (hasExtraKeys(members)) copyExtraKeys(members, draft, copier)
    return draft
  } catch {
    // A getter or `toJSON` threw.
    return rejection('invalid_input', eventType)
  }
}

/** Returns a rejection unless an event may have this type. */
export function checkType(type: unknown): Rejection | undefined {
  if (typeof type !== 'string') return rejection('invalid_type')
  if (type === lastValidType) return undefined
  if (!VALID_TYPE.test(type)) return rejection('invalid_type')
  if (isReservedType(type)) return rejection('reserved_type', type)
  lastValidType = type
  return undefined
}

/** Says why an input is not an event, with its type where that is a valid one. */
export function rejection(reason: RejectionReason, eventType?: string): Rejection {
  return { type: 'event_rejected', reason, ...(eventType !== undefined && { eventType }) }
}

/** What to do about an input that does not have the form of an event. */
export function remedyFor({ reason, eventType }: Rejection): string | undefined {
  if (reason === 'invalid_type') return 'type is missing, or is not one line of text: publish { type, data }'
  return reason === 'invalid_input' && !eventType ? 'publish one object: { type, data }' : undefined
}

/** Spread into an object, it adds no key. */
const NO_KEYS: object | undefined = undefined

/** Most inputs have none, and listing their keys would make batched fan-out 1.4 times as slow. */
function hasExtraKeys(input: Members): boolean {
  for (const key in input) if (key !== 'type' && key !== 'data') return true
  return false
}

/** Copies the keys after `data` that have a value. */
function copyExtraKeys(from: Members, to: Draft, copier: Copier): void {
  for (const key of keysAfterData(from)) {
    const value = copier.copy(from[key])
    if (value === undefined) continue
    // Assigned, `__proto__` would set the prototype.
    if (key === '__proto__')
      Object.defineProperty(to, key, { value, enumerable: true, configurable: true, writable: true })
    else to[key] = value
  }
}
