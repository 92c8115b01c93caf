/* Adds up the statistics of a registry's buses. */

import type { BusLike } from '../core/bus-like.ts'
import type { BusStats } from '../core/diagnostics.ts'

const COUNTERS = ['published', 'rejected', 'evicted', 'warned', 'resyncs'] as const

type Counters = Record<(typeof COUNTERS)[number], number>

/**
 * A snapshot of a `BusRegistry`. The counters are sums of those in `BusStats`. They include buses that are gone, so they never
 * decrease. The other fields are gauges.
 */
export interface BusRegistryStats extends Readonly<Counters> {
  /** The registry's `size`. */
  readonly buses: number
  /** Open subscriptions on all buses. */
  readonly subscribers: number
  /** Retained events. Includes released buses until they are garbage collected, as does `ringBytes`. */
  readonly ringEvents: number
  /** UTF-8 bytes of JSON. A bus counts only if it has a byte limit or the registry has `maxTotalBytes`. */
  readonly ringBytes: number
  /** The estimated memory that `maxTotalBytes` limits; 0 without that option. */
  readonly totalBytes: number
}

export class StatsCollector {
  readonly #totals: Counters = { published: 0, rejected: 0, evicted: 0, warned: 0, resyncs: 0 }
  /** The counters of each bus, as far as they are in the totals. */
  readonly #collected = new WeakMap<BusLike, Counters>()

  /** Adds what a bus has counted since the last call. To be called before the bus goes. A bus without `stats` adds nothing. */
  collect(bus: (BusLike & { stats?(): BusStats }) | undefined): BusStats | undefined {
    if (!bus?.stats) return undefined
    const stats = bus.stats()
    const before = this.#collected.get(bus)
    const counters = {} as Counters
    for (const name of COUNTERS) {
      counters[name] = stats[name]
      this.#totals[name] += stats[name] - (before?.[name] ?? 0)
    }
    this.#collected.set(bus, counters)
    return stats
  }

  sum(buses: readonly (BusLike | undefined)[]): Omit<BusRegistryStats, 'buses' | 'totalBytes'> {
    const gauges = { subscribers: 0, ringEvents: 0, ringBytes: 0 }
    // One bus may have several names.
    for (const bus of new Set(buses)) {
      const stats = this.collect(bus)
      if (!stats) continue
      gauges.subscribers += stats.subscribers.length
      gauges.ringEvents += stats.ringEvents
      gauges.ringBytes += stats.ringBytes
    }
    return { ...this.#totals, ...gauges }
  }
}
