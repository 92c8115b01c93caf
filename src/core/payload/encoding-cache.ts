/*
 * The JSON of an event is made once and kept with the event, however many subscribers, formats and transports want it.
 *
 * It is never made again: an instance of a class in it, which is not copied, may have changed since.
 *
 * The cache is a private field, which is stamped onto the plain event object before that is frozen. That takes 5 ns an
 * event; a hidden symbol property takes 200 ns, a WeakMap 870 ns. A copy of an event (`{...event}`) does not have the field:
 * it may differ from the event, so it is serialized again.
 */

import { MAX_JSON_DEPTH, MAX_STATE_DEPTH, toJson } from '../../util/json-depth.ts'
import { noteJson } from '../memory/budget.ts'
import { CHARACTER_BYTES, memoryOf } from '../memory/memory-of.ts'
import { type Members, membersOf } from './members.ts'

/** A frame, which may be one that a user wrote by hand. */
interface Envelope {
  readonly id?: unknown
  readonly v?: unknown
  readonly type: string
  readonly data: unknown
  readonly [extra: string]: unknown
}

/** The JSON of one event in two pieces. */
export interface EncodingCache {
  /** JSON of `data`; `null` where JSON gives nothing. */
  data?: string | undefined
  /** Takes the place of `data` after `compactJson`. */
  dataAsUtf8?: Uint8Array
  /** JSON of the keys that follow `data`, with the closing brace. */
  tail?: string | undefined
  /** UTF-8 bytes of the envelope's JSON, once somebody has asked. */
  bytes?: number | undefined
  /** JSON cannot carry the event, and that was reported. */
  failed?: boolean
  /** The fault is in `data`, so no format can carry the event. */
  dataFailed?: boolean
  /** The estimated memory of the event. 0 until somebody has asked. */
  weight?: number
  /** The last tally of the memory budget that has counted the event. */
  tally?: number
  /** What a reader's own copy of the event takes, if the first one has shown that it needs no checks. */
  copying?: 'none' | 'flat' | 'tree'
  /** The SSE block of an ephemeral event. */
  encodings?: Uint8Array
}

/** Parts that are shared many times over multiply, and must not cost the sums of weights their precision. */
const MAX_WEIGHT = 2 ** 32

/** A base constructor that returns an object makes the derived class install its private fields on that object. */
const Adopt = function (object: object) {
  return object
} as unknown as new (
  object: object,
) => object

class Slot extends Adopt {
  /** The event's weight, until it needs a cache. A second field would not fit into the object, and cost an allocation. */
  #state: EncodingCache | number = 0

  static of(object: object): EncodingCache {
    if (!(#state in object)) return {}
    if (typeof object.#state === 'number')
      object.#state = { weight: object.#state, data: undefined, tail: undefined, bytes: undefined }
    return object.#state
  }

  static weightOf(event: object, estimate?: number): number {
    if (!(#state in event)) return memoryOf(event)
    const state = event.#state
    const cache = typeof state === 'number' ? undefined : state
    const known = cache ? cache.weight : (state as number)
    if (known) return known
    // No estimate sees what `toJSON` takes from private fields.
    const jsonBytes = CHARACTER_BYTES * (cache?.data?.length ?? 0)
    const weight = Math.min(Math.max(estimate || memoryOf(event), jsonBytes), MAX_WEIGHT)
    if (cache) cache.weight = weight
    else event.#state = weight
    return weight
  }
}

/**
 * Gives an event the field in which its JSON will be kept. To be called once per object, before it is frozen. Callers must
 * use the result: a bundler may take the constructor for pure, and drops a call whose result is not needed.
 */
export function stamp<T extends object>(event: T): T {
  return new Slot(event) as T
}

/** A frame that no bus made has no field, and gets an empty cache each time. */
export function cacheOf(frame: object): EncodingCache {
  return Slot.of(frame)
}

/** The estimated memory of an event. The first call decides it: by `estimate`, or if that is missing or `NaN`, by a walk that may run its getters. */
export function weightOf(event: object, estimate?: number): number {
  return Slot.weightOf(event, estimate)
}

/** JSON of `data` alone. Throws what `toJson` throws. */
export function payloadJson(frame: Envelope, cache: EncodingCache = cacheOf(frame)): string {
  if (cache.dataAsUtf8) return textOf(cache.dataAsUtf8)
  if (cache.data === undefined) {
    cache.data = toJson(frame.data, frame.type === 'snapshot' ? MAX_STATE_DEPTH : MAX_JSON_DEPTH)
    noteJson(cache.data)
  }
  return cache.data
}

/**
 * JSON of the whole frame, keys in the order of the envelope. It is built around the JSON of `data`, which `payloadJson`
 * uses too, so that a payload's `toJSON` is called once for both. Throws what `toJson` throws.
 */
export function envelopeJson(frame: Envelope, cache: EncodingCache = cacheOf(frame)): string {
  const { id } = frame
  // It and `v` are written as they are, so they must be a number and 1, whatever a frame written by hand has there.
  return (id === undefined ? '{' : `{"id":${+(id as number)},`) + membersJson(frame, cache)
}

/** The part of `envelopeJson` that follows the ID. */
export function membersJson(frame: Envelope, cache: EncodingCache = cacheOf(frame)): string {
  const tail = tailOf(frame, cache)
  return `"v":1,"type":${JSON.stringify(frame.type)},"data":${payloadJson(frame, cache)}${tail}`
}

/** Makes the pieces of an event's JSON without joining them. Throws what `toJson` throws. */
export function cacheJson(event: Envelope): void {
  const cache = cacheOf(event)
  tailOf(event, cache)
  payloadJson(event, cache)
}

function tailOf(frame: Envelope, cache: EncodingCache): string {
  if (cache.tail === undefined) {
    const members = membersOf(frame)
    cache.tail = Object.keys(members).every((key) => LEADING_KEYS.includes(key)) ? '}' : tailJson(members)
  }
  return cache.tail
}

/** Below this many characters, a buffer's own objects would take what it saves. */
const MIN_COMPACTED_LENGTH = 1024

/** One character outside Latin-1 makes V8 store a whole string with two bytes for each. UTF-8 is kept instead if it is smaller. */
export function compactJson(cache: EncodingCache): void {
  const { data = '' } = cache
  if (data.length < MIN_COMPACTED_LENGTH || !/[\u0100-\uffff]/.test(data)) return
  const bytes = utf8(data)
  if (bytes.length >= 2 * data.length) return
  cache.dataAsUtf8 = bytes
  cache.data = undefined
}

/** UTF-8 bytes of an event's JSON; 0 if it has none. */
export function sizeOf(event: Envelope, cache: EncodingCache = cacheOf(event)): number {
  try {
    cache.bytes ??= measure(event, cache)
  } catch {
    // A stored event may exceed the nesting limit, and must not keep its log from opening.
    cache.bytes = 0
  }
  return cache.bytes
}

const ENVELOPE_BYTES = '{"id":,"v":1,"type":,"data":'.length

/** Adds up the pieces of `envelopeJson`. Joining them would make batched fan-out with byte limits up to 1.4 times as slow. */
function measure(event: Envelope, cache: EncodingCache): number {
  const { id, type } = event
  if (typeof id !== 'number') return utf8Length(envelopeJson(event, cache))
  const tail = tailOf(event, cache)
  return (
    ENVELOPE_BYTES +
    `${id}`.length +
    utf8Length(JSON.stringify(type)) +
    utf8Length(payloadJson(event, cache)) +
    utf8Length(tail)
  )
}

// JSON escapes what is below the blank. For text within ASCII, this test takes a quarter of an encoding: 130 ns for 270
// characters instead of 520.
const BEYOND_ASCII = /[^ -~]/
/** Counting this many characters takes as long as allocating the buffer for an encoding. */
const MAX_COUNTED_LENGTH = 300

/** Takes JSON, which has no lone surrogates. */
export function utf8Length(text: string): number {
  let bytes = text.length
  if (!BEYOND_ASCII.test(text)) return bytes
  if (bytes > MAX_COUNTED_LENGTH && globalThis.TextEncoder) return utf8(text).length
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    // Each half of a surrogate pair stands for two bytes.
    if (code >= 0x80) bytes += code < 0x800 || (code >= 0xd800 && code < 0xe000) ? 1 : 2
  }
  return bytes
}

/**
 * JSON of everything after `data`, the named keys first. A key named `toJSON` is left out: JSON has no functions, and
 * `JSON.stringify` would call it.
 */
function tailJson({
  id,
  v,
  type,
  data,
  toJSON,
  originatorClientId,
  system,
  path,
  _meta,
  ...extra
}: Members): string {
  return toJson({ originatorClientId, system, path, _meta, ...extra }, MAX_JSON_DEPTH + 1)
    .slice(1)
    .replace(/^"/, ',"')
}

const LEADING_KEYS = ['id', 'v', 'type', 'data']
const NAMED_KEYS = ['originatorClientId', 'system', 'path', '_meta']

/** The keys that follow `data`, the named ones first, in the order of the envelope. */
export function keysAfterData(frame: object): string[] {
  const keys = Object.keys(frame)
  // Sorting by rank took three times as long: a quarter of a microsecond for one key.
  return [
    ...NAMED_KEYS.filter((key) => keys.includes(key)),
    ...keys.filter((key) => !LEADING_KEYS.includes(key) && !NAMED_KEYS.includes(key)),
  ]
}

// Created on first use: some environments that never serve a stream, such as Jest's jsdom, have neither.
let encoder: InstanceType<typeof TextEncoder> | undefined
let decoder: InstanceType<typeof TextDecoder> | undefined

export function utf8(text: string): Uint8Array {
  encoder ??= new TextEncoder()
  return encoder.encode(text)
}

function textOf(bytes: Uint8Array): string {
  decoder ??= new TextDecoder()
  return decoder.decode(bytes)
}
