/* An event for one reader, who may edit it or pass it to a library that does. */

import type { BusEvent } from '../core/api/event.ts'
import { Copier, isObject } from '../core/payload/copy-data.ts'
import { cacheOf, type EncodingCache } from '../core/payload/encoding-cache.ts'

type Members = Record<string, unknown>

/** The copy is frozen, but its data is not. It is not retained, and has no cached JSON. */
export function ownCopyOf(event: BusEvent): BusEvent {
  const cache = cacheOf(event)
  if (cache.copying === 'none') return event
  if (cache.copying === 'flat') {
    const { id, v, type, data } = event
    return Object.freeze({ id, v, type, data: { ...(data as object) } })
  }
  try {
    if (cache.copying === 'tree')
      return copyWith(event, (value) => (isObject(value) ? copyTree(value) : value))
  } catch {
    // The stack is deeper than at the first copy.
  }
  return checkedCopyOf(event, cache)
}

/** Also notes how the next copy can be made, so that each handler of an event need not examine it again. */
function checkedCopyOf(event: BusEvent, cache: EncodingCache): BusEvent {
  const copier = new Copier()
  const copy = copyWith(event, (value) => copier.copy(value))
  if (copy === event) cache.copying = 'none'
  else if (copier.isTree) cache.copying = isFlat(copy) ? 'flat' : 'tree'
  return copy
}

/** Returns the event itself if none of its values needs a copy. */
function copyWith(event: BusEvent, copyOf: (value: unknown) => unknown): BusEvent {
  let copy: Members | undefined
  for (const key in event) {
    const own = copyOf(event[key])
    if (Object.is(own, event[key])) continue
    copy ??= { ...event }
    copy[key] = own
  }
  return copy ? (Object.freeze(copy) as BusEvent) : event
}

/** For a tree: whether the event has no extra keys, and its data is a plain object without others in it. */
function isFlat(event: BusEvent): boolean {
  const data = event.data as object
  const isRecord = Object.keys(event).length === 4 && Object.getPrototypeOf(data) === Object.prototype
  return isRecord && !Object.values(data).some(isObject)
}

/** For what a `Copier` has found to be a tree. */
function copyTree(value: object): object {
  if (Array.isArray(value)) return copyList(value)
  if (value.constructor === Date) return new Date(value as Date)
  // A subscriber may have put an instance into the shared event since.
  if (value.constructor !== Object) return new Copier().copy(value)
  const copy: Members = { ...value }
  for (const key in value) {
    const member = (value as Members)[key]
    if (isObject(member)) copy[key] = copyTree(member)
  }
  return copy
}

function copyList(list: readonly unknown[]): unknown[] {
  const copy = list.slice()
  for (let at = 0; at < copy.length; at++) {
    const member = copy[at]
    if (isObject(member)) copy[at] = copyTree(member)
  }
  return copy
}
