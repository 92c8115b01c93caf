/* Estimates the memory of a value together with that of its JSON, without making the JSON. */

import { now } from '../../util/timer.ts'

/** A string and its JSON take two bytes for each character, or four if one character is outside Latin-1. */
export const CHARACTER_BYTES = 3
export const OBJECT_BYTES = 56
const MEMBER_BYTES = 24
/** It is boxed, and its JSON has up to 24 characters. */
const FRACTION_BYTES = 48
/** For what no walk can see, as in a `Date`, a `URL` or the table of a `Map`. */
export const INSTANCE_BYTES = 256
/** An error holds on to the frames of its stack. */
const ERROR_BYTES = 2048
const MAX_DEPTH = 64
/** Most data is flatter and smaller than this. It needs no set to find its cycles, and its copy has no getters. */
const UNCHECKED_DEPTH = 8
const UNCHECKED_OBJECTS = 1024
/** So that the row of an ORM does not count its connection too. */
const INSTANCE_DEPTH = 20
const LARGE_BYTES = 16_384
/** V8 copies a shorter one. */
const MIN_SLICE_LENGTH = 13
/** A longer string may be the text so far, which shares its characters with the events before it until it is detached. */
const EXCERPT_LENGTH = 1024
const NO_KEYS: object = /* @__PURE__ */ Object.create(null)

/** A shared object may grow, so its weight serves only this many times, or once for each `LARGE_BYTES` if that is more. */
const REUSES = 32
/** It may also shrink, and a huge weight would then keep a ring short for thousands of events. */
const REUSE_MS = 1000

/** Large objects count for each event that refers to them, since they are in the JSON of each. They are not walked each time. */
const largeObjects = /* @__PURE__ */ new WeakMap<object, { bytes: number; reuses: number; expiry: number }>()
/** Large objects that several events refer to. Their slices do not pile up, so detaching skips them. */
const sharedObjects = /* @__PURE__ */ new WeakSet<object>()
let seen: Set<object> | undefined
let objectCount = 0
let isRefreshing = false
let nextRefresh = 0
/** Set while the walk is for the side effect of this on each string. */
let touch: ((text: string) => boolean) | undefined

/** Calls no getter of an instance, which might load a relation or lay out a page. Never throws. */
export function memoryOf(value: unknown): number {
  const bytes = walk(value, 0)
  seen = undefined
  objectCount = 0
  isRefreshing = false
  return bytes
}

/**
 * A slice keeps its whole source in memory, which no estimate can see. Engines give a string characters of its own when it is used as a
 * property key. That happens in place, so it reaches frozen data and instances too, and what was shared stays shared.
 * Calls no getter.
 */
export function detachSlices(value: unknown, maxLength: number = EXCERPT_LENGTH): void {
  touchStrings(
    value,
    (text) => text.length >= MIN_SLICE_LENGTH && text.length <= maxLength && text in NO_KEYS,
  )
}

/** A string that was built with `+=` takes 32 bytes for each piece, until a read of a character joins them in place. Calls no getter. */
export function joinPieces(value: unknown): void {
  touchStrings(value, (text) => text.charCodeAt(text.length >> 1) === 0)
}

function touchStrings(value: unknown, action: typeof touch): void {
  touch = action
  memoryOf(value)
  touch = undefined
}

/** Another event refers to this object, whose estimated memory is `bytes`. */
export function noteShared(value: object, bytes: number): void {
  if (bytes > LARGE_BYTES) sharedObjects.add(value)
}

export function memoryOfPrimitive(value: unknown): number {
  if (typeof value === 'string') return MEMBER_BYTES + CHARACTER_BYTES * value.length
  return typeof value === 'number' && value !== (value | 0) ? FRACTION_BYTES : MEMBER_BYTES
}

/** Keys count like other strings, since those of a record by ID are not shared. */
export function memoryOfKey(key: string): number {
  return CHARACTER_BYTES * key.length
}

function walk(value: unknown, depth: number): number {
  // A bundler or compiler would remove a read whose result is not used.
  if (touch && typeof value === 'string' && touch(value)) return 0
  return typeof value === 'object' && value && depth < MAX_DEPTH
    ? walkObject(value, depth)
    : memoryOfPrimitive(value)
}

function walkObject(value: object, depth: number): number {
  const isChecked = depth > UNCHECKED_DEPTH || ++objectCount > UNCHECKED_OBJECTS
  if (isChecked) {
    seen ??= new Set()
    if (seen.has(value)) return 0
    seen.add(value)
  }
  if (touch && sharedObjects.has(value)) return 0
  const known = touch ? undefined : largeObjects.get(value)
  if (known) sharedObjects.add(value)
  if (known && !isRefreshing && known.reuses-- > 0 && !isDue(known.expiry)) return known.bytes
  // The weights of its parts are just as old.
  if (known) isRefreshing = true
  let bytes = OBJECT_BYTES
  try {
    const isArray = Array.isArray(value)
    const isInstance = !isArray && value.constructor !== Object
    if (isInstance) bytes = hiddenMemoryOf(value)
    const inner = depth + (isInstance ? INSTANCE_DEPTH : 1)
    if (isArray || (isInstance && (value instanceof Map || value instanceof Set))) {
      // An array that is indexed by ID is mostly holes.
      for (const item of isArray ? Object.values(value) : (value as Set<unknown>)) bytes += walk(item, inner)
    } else if (isInstance && (ArrayBuffer.isView(value) || value instanceof ArrayBuffer)) {
      bytes += CHARACTER_BYTES * value.byteLength
    } else if (isInstance || isChecked || touch) {
      for (const key of Object.keys(value))
        bytes += memoryOfKey(key) + walk(Object.getOwnPropertyDescriptor(value, key)?.value, inner)
    } else for (const key in value) bytes += memoryOfKey(key) + walk(value[key as never], inner)
    if (bytes > LARGE_BYTES && !touch) {
      const reuses = Math.max(REUSES, bytes / LARGE_BYTES)
      largeObjects.set(value, { bytes, reuses, expiry: now() + REUSE_MS })
    } else if (known) largeObjects.delete(value)
  } catch {
    // A getter threw.
  }
  return bytes
}

function hiddenMemoryOf(instance: object): number {
  if (instance instanceof Error)
    return ERROR_BYTES + memoryOfPrimitive(Object.getOwnPropertyDescriptor(instance, 'message')?.value)
  return INSTANCE_BYTES + (typeof Blob === 'function' && instance instanceof Blob ? instance.size : 0)
}

/** One object at most in each `REUSE_MS`, or a process with many of them would do nothing but walk. */
function isDue(expiry: number): boolean {
  if (now() < Math.max(expiry, nextRefresh)) return false
  nextRefresh = now() + REUSE_MS
  return true
}
