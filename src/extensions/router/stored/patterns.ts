/*
 * The patterns of a name, which differ between the replicas of a rolling deploy. No replica skips an event that a listed pattern matches. It
 * leaves the event to a replica with that pattern, and removes the pattern if none shows up.
 */

import { addedFilterOf } from '../../../bus-internals/hub-of.ts'
import type { BusLike } from '../../../core/api/bus-like.ts'
import type { BusEvent } from '../../../core/api/event.ts'
import { type EventPattern, matchEvents } from '../match-events.ts'
import { CLAIM_MS } from './claim.ts'

/** For a pattern that was listed before this replica started, and has most likely been replaced. A live replica looks once a second. */
const EARLIER_PATIENCE_MS = 3000

type Matcher = (event: BusEvent) => boolean

export class Patterns {
  /** As a ledger lists it. */
  readonly own: string
  readonly #isOwn: Matcher
  readonly #isVisible: Matcher | undefined
  readonly #matchers = new Map<string, Matcher>()
  #earlier: readonly string[] = []

  constructor(bus: BusLike, { system, type, path }: EventPattern, filter: Matcher) {
    this.own = JSON.stringify({ system, type, path })
    this.#isOwn = filter
    this.#isVisible = addedFilterOf(bus)
  }

  /** Takes the patterns that this replica found at its start. */
  setEarlier(listed: readonly string[]): void {
    this.#earlier = listed
  }

  isOwn(event: BusEvent): boolean {
    return this.#isOwn(event) && (this.#isVisible?.(event) ?? true)
  }

  /** For an event that is not this replica's own: a listed pattern of another replica that matches it. */
  otherFor(event: BusEvent, listed: readonly string[]): string | undefined {
    const pattern = listed.find((other) => other !== this.own && this.#matcherOf(other)(event))
    return pattern !== undefined && (this.#isVisible?.(event) ?? true) ? pattern : undefined
  }

  isEarlier(pattern: string): boolean {
    return this.#earlier.includes(pattern)
  }

  /** How long the stored state must stay unchanged before a pattern counts as gone. */
  patienceFor(pattern: string): number {
    return this.isEarlier(pattern) ? EARLIER_PATIENCE_MS : CLAIM_MS
  }

  #matcherOf(pattern: string): Matcher {
    const matcher = this.#matchers.get(pattern) ?? matchEvents(JSON.parse(pattern))
    this.#matchers.set(pattern, matcher)
    return matcher
  }
}
