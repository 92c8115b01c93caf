/* An event for one reader, who may edit it or pass it to a library that does. */

import type { BusEvent } from '../core/api/event.ts'
import { Copier, isObject } from '../core/payload/copy-data.ts'
import { cacheOf } from '../core/payload/encoding-cache.ts'

/** The copy is frozen, but its data is not. It is not retained, and has no cached JSON. */
export function ownCopyOf(event: BusEvent): BusEvent {
  const cache = cacheOf(event)
  // Each handler of an event would otherwise examine it again.
  cache.copying ??= copyingOf(event)
  if (cache.copying === 'none') return event
  if (cache.copying === 'deep') return deepCopyOf(event)
  const { id, v, type, data } = event
  return Object.freeze({ id, v, type, data: { ...(data as object) } })
}

function copyingOf(event: BusEvent): 'none' | 'flat' | 'deep' {
  const values = Object.values(event)
  if (!values.some(isObject)) return 'none'
  return values.length === 4 && isFlat(event.data) ? 'flat' : 'deep'
}

/** Whether a spread copies it as `Copier` would. Never throws. */
function isFlat(data: unknown): boolean {
  try {
    if (!isObject(data) || Object.getPrototypeOf(data) !== Object.prototype || Object.isFrozen(data))
      return false
    const values = Object.values(data)
    const isPrimitive = (value: unknown): boolean => Object(value) !== value
    return values.every(isPrimitive) && values.length === Object.getOwnPropertyNames(data).length
  } catch {
    // A getter threw, so the data was not copied at its publish either.
    return false
  }
}

function deepCopyOf(event: BusEvent): BusEvent {
  const copier = new Copier()
  let copy: Record<string, unknown> | undefined
  for (const key in event) {
    const own = copier.copy(event[key])
    if (Object.is(own, event[key])) continue
    copy ??= { ...event }
    copy[key] = own
  }
  return copy ? (Object.freeze(copy) as BusEvent) : event
}
