/*
 * The checks of arguments and options. A wrong type is a `TypeError`, a value out of its range a `RangeError`. The message
 * names the option; it shows no string and no object, which may be secret.
 */

import { invalidArgument, outOfRange } from './errors.ts'
import { optionOf } from './instance-options.ts'

type Type = 'boolean' | 'function' | 'number' | 'object' | 'string'

/** The types that a value may have, in the words of the error. */
export type Kind = Type | `string or ${'number' | 'object' | 'URL'}` | 'function or object'

const PARSE_THE_CURSOR =
  "Parse a cursor with parseCursor of 'resumable-bus/last-event-id', and pass its id and epoch"

/**
 * Returns the value where it is of that kind. Numbers must be integers from `min` to `max`; where `max` is `Infinity`, that
 * is allowed too, since caps and times have a meaning for it.
 */
export function check<T>(name: string, value: T, kind: Kind, min = 1, max = Infinity): T {
  if (!isOfKind(value, kind)) {
    const isTextCursor = name === 'lastEventId' && typeof value === 'string'
    throw wrongType(name, `of type ${kind}`, value, isTextCursor ? PARSE_THE_CURSOR : undefined)
  }
  if (typeof value === 'number' && !isIntegerInRange(value, min, max)) {
    throw outOfRange(`${name} must be an integer from ${min} to ${max}, got ${value}`)
  }
  return value
}

function isOfKind(value: unknown, kind: Kind): boolean {
  // The caller has already converted a URL to its `href`.
  return value !== null && kind.includes(typeof value)
}

function isIntegerInRange(value: number, min: number, max: number): boolean {
  return value >= min && value <= max && (Number.isInteger(value) || Math.abs(value) === Infinity)
}

export function wrongType(name: string, expected: string, value: unknown, remedy?: string): TypeError {
  const got = isThenable(value) ? 'a promise. Await it first' : value === null ? value : typeof value
  return invalidArgument(`${name} must be ${expected}, got ${got}${remedy ? `. ${remedy}` : ''}`)
}

/** Checks what is stored as a name. Throws `TypeError` or `RangeError`. */
export function checkName(option: string, name: string): string {
  if (check(option, name, 'string') === '') throw outOfRange(`${option} must not be empty`)
  // Half a surrogate pair, which UTF-8 cannot carry: two names would become one where they are stored.
  if (/\p{Surrogate}/u.test(name)) throw outOfRange(`${option} must be valid Unicode`)
  return name
}

/** Recognises a bus by its shape: it may come from another bundle, or have another backend. */
export function checkBus<Bus extends { subscribe: unknown }>(bus: Bus): Bus {
  if (typeof check('bus', bus, 'object').subscribe !== 'function') throw wrongType('bus', 'a bus', bus)
  return bus
}

/** Recognises a signal by its shape: a runtime may have more than one class of signals. */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal !== undefined && !(typeof signal?.addEventListener === 'function' && 'aborted' in signal)) {
    throw wrongType('signal', 'an AbortSignal', signal)
  }
}

export function isThenable<T>(value: T | PromiseLike<T>): value is PromiseLike<T> {
  return typeof (value as PromiseLike<T> | null | undefined)?.then === 'function'
}

/** Throws a `TypeError` for a promise, whose own rejection is then ignored. */
export function rejectPromise(value: unknown, message: string): void {
  if (!isThenable(value)) return
  Promise.resolve(value).catch(() => {})
  throw invalidArgument(message)
}

/** Returns whether a filter accepted an event. Throws a `TypeError` for a promise, which would let every event through. */
export function checkVerdict(verdict: unknown): boolean {
  rejectPromise(verdict, 'filter must be synchronous, but it returned a promise')
  return Boolean(verdict)
}

/** Throws a `TypeError` if one of these options is set. For options that it would be unsafe to ignore. */
export function rejectOptions(options: object, names: readonly string[], why: string): void {
  for (const name of names) {
    if ((check('options', options, 'object') as Record<string, unknown>)[name] !== undefined) {
      throw invalidArgument(`${name} ${why}`)
    }
  }
}

/** For the options of a function that returns an iterator, where users of an emitter pass an event type or a listener. */
export function rejectListener(options: unknown, alternative?: string): void {
  if (typeof options !== 'function' && typeof options !== 'string') return
  const remedy = `Read the result with for await${alternative ? `, or use ${alternative}, which takes a callback` : ''}`
  throw wrongType('options', 'of type object', options, remedy)
}

/** One of the `options`, checked; `fallback` where it is left out. */
export function option<
  O extends object,
  Name extends keyof O & string,
  F extends O[Name] | undefined = undefined,
>(
  options: O,
  name: Name,
  kind: Kind,
  fallback?: F,
  min?: number,
  max?: number,
): Exclude<O[Name], undefined> | F {
  const value = optionOf(check('options', options, 'object'), name)
  return value === undefined
    ? (fallback as F)
    : (check(name, value, kind, min, max) as Exclude<O[Name], undefined>)
}
