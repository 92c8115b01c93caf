/*
 * An event must not change when its publisher reuses an object, so it gets its own copy of plain data: plain objects, arrays, maps,
 * sets, dates and typed arrays.
 *
 * Not copied: instances of other classes and functions, whose state cannot be read; objects with methods other than `toJSON`, which
 * would act on the copy; the keys of a map and the members of a set, which are looked up by identity; and the values under symbols and
 * non-enumerable keys, which often lead back to an owner.
 */

import {
  INSTANCE_BYTES,
  memoryOfKey,
  memoryOfPrimitive,
  noteShared,
  OBJECT_BYTES,
} from '../memory/memory-of.ts'
import { isPlain } from './members.ts'

type Members = Record<string, unknown>

/** A linked list of the objects so far. An array would allocate more as it grows. */
interface Listed {
  readonly value: object
  readonly copy: object
  readonly length: number
  readonly next: Listed | undefined
}

/** Up to this many objects, searching a list is faster than creating a map. */
const MAX_LISTED = 16

/**
 * Objects that are frozen throughout, with their estimated memory. They need no copy, so a constant keeps its identity, and immutable
 * states go on sharing parts.
 */
const immutable = /* @__PURE__ */ new WeakMap<object, number>()

/** Copies the values of one event. What they share stays shared among the copies, and cycles end. */
export class Copier {
  /** The estimated memory of the values, which spares a tree of plain objects and arrays a second walk. `NaN` after anything else. */
  bytes = 0
  /** The values have only ordinary objects, arrays and dates, none of them frozen or shared, and no hidden member. */
  isTree = true
  #listed: Listed | undefined
  #mapped: Map<object, object> | undefined

  /** Never throws. What cannot be read, or is nested too deeply for the stack, stays as it is: JSON cannot carry it either. */
  copy<Value>(value: Value): Value {
    if (!isObject(value)) {
      this.bytes += memoryOfPrimitive(value)
      return value
    }
    try {
      return this.#copyOf(value) as Value
    } catch {
      // Some of the known copies are unfinished.
      this.#listed = this.#mapped = undefined
      return this.#unusual(value)
    }
  }

  #copyOf(value: object): object {
    const isFrozen = Object.isFrozen(value)
    if (isFrozen) this.isTree = false
    const bytes = isFrozen ? immutable.get(value) : undefined
    if (bytes !== undefined) {
      noteShared(value, bytes)
      this.bytes += bytes
      return value
    }
    const known = this.#knownCopyOf(value)
    if (known) return this.#unusual(known)
    return isFrozen ? this.#copyFrozen(value) : this.#copyByKind(value)
  }

  #copyFrozen(value: object): object {
    const before = this.bytes
    this.bytes = 0
    const copy = this.#copyByKind(value)
    const { bytes } = this
    this.bytes += before
    if (copy === value || !isPlainOrArray(value)) return copy
    if (!hasSameValues(value, copy as Members)) return Object.freeze(copy)
    immutable.set(value, bytes)
    return value
  }

  #copyByKind(value: object): object {
    const prototype = Object.getPrototypeOf(value)
    if (prototype === Object.prototype) return this.#copyMembers(value, { ...value })
    // The rows of a database often have dates, which need no second walk.
    if (prototype === Date.prototype && Object.getOwnPropertyNames(value).length === 0) {
      const copy = new Date(value as Date)
      this.#remember(value, copy)
      this.bytes += INSTANCE_BYTES
      return copy
    }
    if (prototype !== Array.prototype) this.isTree = false
    if (prototype !== Array.prototype && !isPlainOrArray(value))
      return this.#unusual(this.#copyBuiltIn(value, prototype))
    if (!Array.isArray(value)) return this.#copyMembers(value, Object.setPrototypeOf({ ...value }, prototype))
    // Listing the indexes of an array takes three times as long as finding that it has no holes and no other keys.
    if (!('toJSON' in value) && Object.values(value).length === value.length) return this.#copyList(value)
    this.isTree = false
    return this.#copyMembers(value, Object.assign([] as never, value, { length: value.length }))
  }

  /** Takes a shallow copy, and makes it deep. */
  #copyMembers(value: object, copy: Members): object {
    let bytes = OBJECT_BYTES
    let count = 0
    let isNested = false
    for (const key in copy) {
      const member = copy[key]
      if (typeof member === 'function' && key !== 'toJSON') return this.#unusual(value)
      if (isObject(member)) isNested = true
      else bytes += memoryOfPrimitive(member)
      bytes += memoryOfKey(key)
      count++
    }
    this.bytes += bytes
    if (copyHidden(value, copy, count)) this.isTree = false
    const { toJSON } = value as Members
    // A Proxy may have it without listing it.
    if (toJSON && !copy.toJSON) Object.defineProperty(copy, 'toJSON', { value: toJSON })
    if (toJSON) this.isTree = false
    this.#remember(value, copy)
    if (!isNested) return copy
    for (const key in copy) {
      const member = copy[key]
      // Also right for `__proto__`, since the copy has that key already.
      if (isObject(member)) copy[key] = this.#copyOf(member)
    }
    return copy
  }

  #copyList(list: readonly unknown[]): unknown[] {
    const copy = list.slice()
    this.#remember(list, copy)
    this.bytes += OBJECT_BYTES
    for (let at = 0; at < copy.length; at++) {
      const member = copy[at]
      if (isObject(member)) copy[at] = this.#copyOf(member)
      else this.bytes += memoryOfPrimitive(member)
    }
    return copy
  }

  #copyBuiltIn(value: object, prototype: unknown): object {
    let copy: object
    if (ArrayBuffer.isView(value) && 'length' in value) {
      if (!isBuiltInArray(prototype as object)) return value
      // The `slice` of a `Buffer` does not copy.
      copy = Uint8Array.prototype.slice.call(value)
      // Its names include every index, so they are listed only where they decide its JSON.
      if (Object.hasOwn(value, 'toJSON')) copyHidden(value, copy)
    } else {
      if (prototype === Date.prototype) copy = new Date(value as Date)
      else if (prototype === Set.prototype) copy = new Set(value as Set<unknown>)
      else if (prototype === Map.prototype) copy = new Map(value as Map<unknown, unknown>)
      else return value
      copyHidden(value, copy)
    }
    this.#remember(value, copy)
    if (copy instanceof Map) {
      // Immer gives a frozen map a `set` of its own, which throws.
      for (const [key, member] of copy)
        if (isObject(member)) Map.prototype.set.call(copy, key, this.#copyOf(member))
    }
    return copy
  }

  #unusual<Value>(result: Value): Value {
    this.bytes = Number.NaN
    this.isTree = false
    return result
  }

  #knownCopyOf(value: object): object | undefined {
    if (this.#mapped) return this.#mapped.get(value)
    for (let entry = this.#listed; entry; entry = entry.next) if (entry.value === value) return entry.copy
    return undefined
  }

  #remember(value: object, copy: object): void {
    const next = this.#listed
    const length = (next?.length ?? 0) + 1
    if (length <= MAX_LISTED) this.#listed = { value, copy, length, next }
    else if (this.#mapped) this.#mapped.set(value, copy)
    else {
      this.#mapped = new Map([[value, copy]])
      for (let entry = next; entry; entry = entry.next) this.#mapped.set(entry.value, entry.copy)
    }
  }
}

/** The prototype of arrays is an array, in every realm. That of a subclass is not. */
function isPlainOrArray(value: object): boolean {
  return Array.isArray(value) ? Array.isArray(Object.getPrototypeOf(value)) : isPlain(value)
}

/** Whether this is the prototype of a typed array or of Node's buffers, in any realm, and not that of another subclass. */
function isBuiltInArray(prototype: object): boolean {
  return Object.hasOwn(prototype, 'BYTES_PER_ELEMENT') || Object.hasOwn(prototype.constructor, 'isBuffer')
}

/** False if a member was copied, or is a getter, which may return something else later. */
function hasSameValues(frozen: object, copy: Members): boolean {
  if (Array.isArray(frozen) && !('toJSON' in frozen)) {
    const members = Object.values(copy)
    return Object.values(frozen).every((member, at) => Object.is(member, members[at]))
  }
  return Object.keys(copy).every((key) => {
    const descriptor = Object.getOwnPropertyDescriptor(frozen, key) as PropertyDescriptor
    return !descriptor.get && Object.is(descriptor.value, copy[key])
  })
}

/** A filter may read a non-enumerable member, and a non-enumerable `toJSON` may hide a secret. Returns whether there are any. */
function copyHidden(value: object, copy: object, copiedCount = 0): boolean {
  const names = Object.getOwnPropertyNames(value)
  if (names.length === copiedCount) return false
  for (const name of names) {
    if (!Object.hasOwn(copy, name))
      Object.defineProperty(copy, name, Object.getOwnPropertyDescriptor(value, name) as PropertyDescriptor)
  }
  return true
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}
