/* Adds up the statistics of a registry's buses. */

import type { KeptRing } from '../../bus-internals/registered-bus.ts'
import type { BusLike } from '../../core/api/bus-like.ts'
import type { BusStats } from '../../core/api/diagnostics.ts'

const COUNTERS = ['published', 'received', 'rejected', 'refused', 'evicted', 'warned', 'resyncs'] as const

export type RingUsage = ReturnType<KeptRing['usage']>
type Counters = Record<(typeof COUNTERS)[number], number>

/**
 * A snapshot of a `BusRegistry`. The counters are sums of those in `BusStats`. They include buses that are gone, so they never
 * decrease. The other fields are gauges.
 */
export interface BusRegistryStats extends Readonly<Omit<Counters, 'received' | 'refused'>> {
  /** Events that the buses have delivered but did not publish, such as events from other processes. */
  readonly received?: number
  /** Subscriptions, streams and channels that were refused at a bus's `maxSubscribers`, and calls of `get` at `maxBuses`. */
  readonly refused?: number
  /** Whether `backendAvailable` holds for every open bus. True if there is none. */
  readonly backendAvailable?: boolean
  /** The registry's `size`. */
  readonly buses: number
  /** Open subscriptions on all buses. */
  readonly subscribers: number
  /** Retained events. Includes quiet rooms, and released in-memory buses until they are garbage collected, as does `ringBytes`. */
  readonly ringEvents: number
  /** The sum of the buses' `ringBytes`. */
  readonly ringBytes: number
  /** The estimated memory that `maxTotalBytes` limits; 0 without that option. */
  readonly totalBytes: number
}

export class StatsCollector {
  readonly #totals: Counters = {
    published: 0,
    received: 0,
    rejected: 0,
    refused: 0,
    evicted: 0,
    warned: 0,
    resyncs: 0,
  }
  /** The counters of each bus, as far as they are in the totals. */
  readonly #collected = new WeakMap<BusLike, Counters>()

  /** Adds what a bus has counted since the last call. To be called before the bus goes. A bus without `stats` adds nothing. */
  collect(bus: (BusLike & { stats?(): BusStats }) | undefined): BusStats | undefined {
    if (!bus?.stats) return undefined
    const stats = bus.stats()
    const before = this.#collected.get(bus)
    const counters = {} as Counters
    for (const name of COUNTERS) {
      counters[name] = stats[name] ?? 0
      this.#totals[name] += counters[name] - (before?.[name] ?? 0)
    }
    this.#collected.set(bus, counters)
    return stats
  }

  countRefusal(): void {
    this.#totals.refused++
  }

  sum(
    buses: readonly (BusLike | undefined)[],
    released: readonly RingUsage[],
  ): Omit<BusRegistryStats, 'buses' | 'totalBytes'> {
    const gauges = { subscribers: 0, ringEvents: 0, ringBytes: 0, backendAvailable: true }
    // One bus may have several names.
    for (const bus of new Set(buses)) {
      const stats = this.collect(bus)
      if (!stats) continue
      gauges.subscribers += stats.subscribers.length
      gauges.ringEvents += stats.ringEvents
      gauges.ringBytes += stats.ringBytes
      gauges.backendAvailable &&= stats.backendAvailable !== false
    }
    for (const { size, bytes } of new Set(released)) {
      gauges.ringEvents += size
      gauges.ringBytes += bytes
    }
    return { ...this.#totals, ...gauges }
  }
}
