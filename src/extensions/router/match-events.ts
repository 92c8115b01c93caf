/* Patterns for events as a filter of `bus.subscribe`, with an index by which the bus finds the subscribers of such filters. */

import type { BusEvent } from '../../core/api/event.ts'
import type { Filter, FilterIndex } from '../../core/api/filter-index.ts'
import { check } from '../../util/check.ts'
import { type OptionRules, readOptions } from '../../util/read-options.ts'
import { matchSegments, type PatternSegment, parsePattern, SEPARATOR, splitInput } from './pattern.ts'
import { PatternTree } from './pattern-tree.ts'

/**
 * Patterns for the fields of an event; all of them must match. Segments are separated by dots: `*` matches one
 * non-empty segment, `**` zero or more, and `(a|b)` either word.
 */
export interface EventPattern<Type extends string = string> {
  /** A pattern for the event's `system`. Default: any system, or none. */
  readonly system?: string | undefined
  /**
   * A pattern for the event's `type`, such as `'job.*'` (one more segment) or `'job.**'` (any number). Default: any
   * type.
   */
  readonly type?: Type | undefined
  /** A pattern for the event's `path`. Default: any path, or none. */
  readonly path?: string | undefined
}

const PATTERN_RULES = {
  system: { type: 'string' },
  type: { type: 'string' },
  path: { type: 'string' },
} as const satisfies OptionRules<EventPattern>

interface PatternFilter extends Filter {
  readonly pattern: readonly PatternSegment[]
}

/**
 * Creates a `filter` for `bus.subscribe` from patterns. An event without a system or path matches only if that pattern
 * is omitted or `**`.
 *
 * The bus indexes these filters instead of calling each one, so the cost of publishing depends only on the matching
 * subscribers. Wrapping the filter in another function loses the index.
 *
 * Throws a `TypeError` with `code: 'invalid_pattern'` for a malformed pattern.
 *
 * @example
 * ```ts
 * import { matchEvents } from 'resumable-bus/router'
 *
 * const filter = matchEvents({ type: 'job.(done|failed)', path: 'reports.**' })
 * for await (const frame of bus.subscribe({ filter })) console.log(frame.type)
 * ```
 */
export function matchEvents(patterns: EventPattern = {}): (event: BusEvent) => boolean {
  return patternFilter(parseEventPattern(patterns))
}

/** A filter by a parsed pattern. Events that match pass if `onFound` is `true` or returns true. */
export function patternFilter(
  pattern: readonly PatternSegment[],
  onFound: true | ((event: BusEvent) => boolean) = true,
): Filter {
  const filter = (event: BusEvent) =>
    matchSegments(pattern, segmentsOf(event)) && (onFound === true || onFound(event))
  return Object.assign(filter, { pattern, busIndex, onFound })
}

/** One pattern over all three fields. Throws `TypeError` naming the field. */
export function parseEventPattern(patterns: EventPattern): PatternSegment[] {
  const { system, type, path } = readOptions(check('patterns', patterns, 'object'), PATTERN_RULES)
  return [
    ...parsePattern('system', system),
    SEPARATOR,
    ...parsePattern('type', type),
    SEPARATOR,
    ...parsePattern('path', path),
  ]
}

function segmentsOf({ system, type, path }: BusEvent): string[] {
  return [...splitInput(system), SEPARATOR, ...splitInput(type), SEPARATOR, ...splitInput(path)]
}

/** Makes the index of a bus. All filters carry this same function, by which the bus knows that they share an index. */
function busIndex(): FilterIndex {
  const tree = new PatternTree<unknown>()
  return {
    add: (subscriber, filter) => tree.add((filter as PatternFilter).pattern, subscriber),
    delete: (subscriber, filter) => tree.delete((filter as PatternFilter).pattern, subscriber),
    find: (event) => tree.find(event),
  }
}
