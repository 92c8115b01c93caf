/* Patterns for events as a filter of `bus.subscribe`, with an index by which the bus finds the subscribers of such filters. */

import type { BusEvent, Filter, FilterIndex } from '../index.ts'
import { check } from '../util/check.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { matchSegments, type PatternSegment, parsePattern, SEPARATOR, splitInput } from './pattern.ts'
import { PatternTree } from './pattern-tree.ts'

/** Patterns for the fields of an event. A field that is omitted matches every event. */
export interface EventPattern<Type extends string = string> {
  readonly system?: string | undefined
  readonly type?: Type | undefined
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
 * Creates a `filter` for `bus.subscribe`. An event without a system or path matches only if that pattern is omitted or
 * `**`.
 *
 * The bus indexes these filters instead of calling each one, so the cost of publishing depends on the matching
 * subscribers. Throws a `TypeError` that names the pattern and its invalid segment.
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
