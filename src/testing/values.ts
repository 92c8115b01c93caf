/* Compares and prints the values in a failure report. */

import { stringify } from 'fast-check'

const MAX_SHOWN = 400

export function show(value: unknown): string {
  const text = stringify(value)
  return text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN)}…` : text
}

export function countOf(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

/** Deep equality that ignores key order, undefined properties and prototypes, which differ between the realms of some test runners. */
export function isEqual(a: unknown, b: unknown, ancestors: readonly unknown[] = []): boolean {
  if (a === b || Object.is(a, b) || ancestors.includes(a)) return true
  const tag = tagOf(a)
  if (typeof a !== 'object' || tag !== tagOf(b)) return false
  const areEqual = (left: unknown, right: unknown) => isEqual(left, right, [...ancestors, a])
  if (tag === 'Map' || tag === 'Set') {
    const unmatched = [...(b as Set<unknown>)]
    for (const entry of a as Set<unknown>) {
      const index = unmatched.findIndex((other) => areEqual(entry, other))
      if (index < 0) return false
      unmatched.splice(index, 1)
    }
    return unmatched.length === 0
  }
  if (tag === 'ArrayBuffer')
    return areEqual(new Uint8Array(a as ArrayBuffer), new Uint8Array(b as ArrayBuffer))
  if (tag === 'Array' && (a as unknown[]).length !== (b as unknown[]).length) return false
  if (tag !== 'Object' && !tag.endsWith('Array')) return stringify(a) === stringify(b)
  const left = new Map(Object.entries(a as object))
  const right = new Map(Object.entries(b as object))
  return [...new Set([...left.keys(), ...right.keys()])].every((key) =>
    areEqual(left.get(key), right.get(key)),
  )
}

/** Whether `received` equals `sent`, or what JSON makes of it. */
export function isEqualOverJson(received: unknown, sent: unknown): boolean {
  return isEqual(received, sent) || isEqual(received, overJson(sent))
}

/** What JSON makes of a value, or the value itself if JSON cannot carry it. */
export function overJson(value: unknown): unknown {
  try {
    return JSON.parse(JSON.stringify(value) ?? 'null')
  } catch {
    return value
  }
}

/** A line for a report that names the first member in which two values differ. Empty if they differ as a whole. */
export function describeDifference(
  actual: unknown,
  expected: unknown,
  path = '',
  ancestors: readonly unknown[] = [],
): string {
  if (tagOf(actual) === tagOf(expected)) {
    const [left, right] = [membersOf(actual), membersOf(expected)]
    const visited = [...ancestors, actual]
    const name = [...right.keys(), ...left.keys()].find(
      (key) => !isEqual(left.get(key), right.get(key), visited),
    )
    if (name) return describeDifference(left.get(name), right.get(name), path + name, visited)
  }
  return (
    path &&
    `\nThe first difference is at ${path.replace(/^\./, '')}: expected ${show(expected)}, got ${show(actual)}`
  )
}

/** The members of an object, array or map, by the code that accesses them. */
function membersOf(value: unknown): Map<string, unknown> {
  const tag = tagOf(value)
  if (tag === 'Map')
    return new Map([...(value as Map<unknown, unknown>)].map(([key, item]) => [`.get(${show(key)})`, item]))
  const entries = tag === 'Object' || tag === 'Array' ? Object.entries(value as object) : []
  const accessor = (key: string) =>
    /^[a-z_$][\w$]*$/i.test(key) ? `.${key}` : `[${tag === 'Array' ? key : show(key)}]`
  return new Map(entries.map(([key, item]) => [accessor(key), item]))
}

/** Whether `sent` is a string that arrives as `received` in `data:` lines, which carry neither CR nor lone surrogates. */
export function isTextOf(received: string, sent: unknown): boolean {
  return typeof sent === 'string' && received === sent.replace(/\r\n?/g, '\n').replace(/\p{Cs}/gu, '\uFFFD')
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1)
}
