/*
 * The pattern language. Patterns and inputs are split at `.` into segments. In a pattern, `*` matches exactly one segment
 * that is not empty, `**` matches zero or more, `(a|b)` one of several literals, and any other segment itself.
 */

import { check } from '../../util/check.ts'
import { invalidPattern } from './errors.ts'

// These have a dot in them, so that no segment of an input is equal to one.
/** `*` in a parsed pattern. */
export const ONE_SEGMENT = '.*'
/** `**` in a parsed pattern. */
export const ANY_SEGMENTS = '.**'
/** Separates system, type and path, in patterns and in events alike. No wildcard matches it. */
export const SEPARATOR = '.'

/** Matching can take as many steps as the segments of the pattern times those of the input. */
const MAX_SEGMENTS = 1024

/** A wildcard, the separator, a literal, or the literals of a group. */
export type PatternSegment = string | readonly string[]

/** A parsed pattern that can test any number of strings. */
export interface CompiledPattern {
  /** Tests whether the whole input matches, case-sensitively. Time is linear in the input's length. */
  match(input: string): boolean
  /** The string that was passed to `compilePattern`. */
  readonly source: string
}

/**
 * Parses a pattern for matching strings. Segments are separated by dots: `*` matches one non-empty segment, `**` zero
 * or more, and `(a|b)` either word.
 *
 * Throws a `TypeError` with `code: 'invalid_pattern'` for an empty pattern, an invalid segment, or more than 1,024
 * segments.
 *
 * @example
 * ```ts
 * import { compilePattern } from 'resumable-bus/router'
 *
 * const pattern = compilePattern('job.*')
 * console.log(pattern.match('job.done'), pattern.match('job.step.done')) // true false
 * ```
 */
export function compilePattern(pattern: string): CompiledPattern {
  const segments = parsePattern('pattern', check('pattern', pattern, 'string'))
  return { match: (input) => matchSegments(segments, splitInput(input)), source: pattern }
}

/** Parses the pattern in the option `name`. One that is left out is `**`. */
export function parsePattern(name: string, pattern: string | undefined): PatternSegment[] {
  if (pattern === undefined) return [ANY_SEGMENTS]
  if (pattern === '') throw invalidPattern(`${name} must not be empty`)
  const segments: PatternSegment[] = []
  for (const text of pattern.split('.')) {
    const segment = parseSegment(name, text)
    // `**.**` matches what `**` does.
    if (segment !== ANY_SEGMENTS || segments.at(-1) !== ANY_SEGMENTS) segments.push(segment)
    if (segments.length > MAX_SEGMENTS) throw invalidPattern(`${name} has more than ${MAX_SEGMENTS} segments`)
  }
  return segments
}

/** The segments of an input; none where there is no input. */
export function splitInput(input: unknown): string[] {
  return typeof input === 'string' ? input.split('.') : []
}

/**
 * Matches from left to right. At a mismatch, the last `**` takes one segment more, and matching goes on after it. There is
 * no need to go back to an earlier `**`: the last one can take whatever that one could.
 */
export function matchSegments(pattern: readonly PatternSegment[], input: readonly string[]): boolean {
  let patternAt = 0
  let inputAt = 0
  /** The place in the pattern after the last `**`; 0 while there was none. */
  let afterWildcard = 0
  /** The first segment of the input that this `**` has not taken. */
  let untaken = 0
  while (inputAt < input.length) {
    const segment = pattern[patternAt]
    if (segment === ANY_SEGMENTS) {
      afterWildcard = ++patternAt
      untaken = inputAt
    } else if (matchSegment(segment, input[inputAt] as string)) {
      patternAt++
      inputAt++
    } else if (afterWildcard > 0 && input[untaken] !== SEPARATOR) {
      patternAt = afterWildcard
      inputAt = ++untaken
    } else return false
  }
  if (pattern[patternAt] === ANY_SEGMENTS) patternAt++
  return patternAt === pattern.length
}

function matchSegment(segment: PatternSegment | undefined, text: string): boolean {
  if (segment === ONE_SEGMENT) return text !== '' && text !== SEPARATOR
  return typeof segment === 'object' ? segment.includes(text) : segment === text
}

function parseSegment(name: string, text: string): PatternSegment {
  if (text === '*') return ONE_SEGMENT
  if (text === '**') return ANY_SEGMENTS
  if (!/[*()|]/.test(text)) return text
  const literals = /^\(([^*()]+)\)$/.exec(text)?.[1]?.split('|') ?? ['']
  if (literals.includes(''))
    throw invalidPattern(`${name} has an invalid segment: ${JSON.stringify(text.slice(0, 200))}`)
  const [first, ...others] = new Set(literals)
  // A group of one is that literal.
  return others.length > 0 ? [first as string, ...others] : (first as string)
}
