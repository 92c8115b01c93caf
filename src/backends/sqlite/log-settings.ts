/* The options of a bus that are stored with its log, so that they also apply while no bus has that open. Methods belong in a transaction. */

import type { StoredRing } from '../../bus-internals/stored-ring.ts'
import { DEFAULT_RING_SIZE } from '../../core/api/options.ts'
import { maxEntriesOf } from '../log/options.ts'
import type { EventFile } from './file/event-file.ts'
import type { CheckedSqliteOptions } from './options.ts'
import type { Limits } from './tables/retention.ts'
import type { Log } from './tables/tables.ts'

/** A longer `maxAgeMs` is stored as none. */
const MAX_AGE_MS = Number.MAX_SAFE_INTEGER / 2
/** Renewals come at each third of `ttlMs`, and a log must last for all of it after a crash. */
const LEASE_FACTOR = 4 / 3

export class LogSettings {
  readonly #options: CheckedSqliteOptions
  readonly #file: EventFile

  constructor(options: CheckedSqliteOptions, file: EventFile) {
    this.#options = options
    this.#file = file
  }

  /** Whether opening the log needs no write. */
  areStored(log: Log): boolean {
    const stored = [log.maxAgeMs, log.ringSize, log.maxRingBytes]
    return log.ttlMs === 0 && this.#options.ttlMs === 0 && `${this.#columnsFor(log)}` === `${stored}`
  }

  /** The bus that opens a log last sets its limits. */
  store(log: Log): void {
    const columns = 'max_age_ms = ?, ring_size = ?, max_ring_bytes = ?, due_at = NULL'
    this.#file.tables.update(log.number, columns, ...this.#columnsFor(log))
    this.storeTtl(log, LEASE_FACTOR)
  }

  /** Whether another bus has set a time to live that could end before this one's next renewal. */
  hasShorterTtl({ ttlMs }: Log): boolean {
    return (ttlMs || Infinity) < (this.#options.ttlMs || Infinity)
  }

  /** Postpones the expiry of an open log. A longer time of another bus stays. */
  renewTtl(log: Log): void {
    const leaseEnd = this.#file.crashDetection.age + LEASE_FACTOR * this.#options.ttlMs
    if (this.hasShorterTtl(log) || (log.expiresAt ?? Infinity) < leaseEnd) this.storeTtl(log, LEASE_FACTOR)
  }

  storeTtl(log: Log, factor = 1): void {
    const { tables, crashDetection, cleanup } = this.#file
    const { ttlMs } = this.#options
    if (ttlMs === 0 && log.ttlMs === 0) return
    const expiresAt = ttlMs > 0 ? Math.ceil(crashDetection.age + factor * ttlMs) : null
    tables.update(log.number, 'ttl_ms = ?, expires_at = ?', ttlMs, expiresAt)
    // After a crash, the next boot continues from the age that was written last.
    crashDetection.writeState()
    if (ttlMs > 0) cleanup.runWithin(factor * ttlMs)
  }

  /** A bus without a `ringSize` keeps the limits of a larger ring, and no bus deletes what that has. */
  limitsOf(log: Log): Limits {
    const { ringSize, maxRingBytes, hasDefaultRingSize, keepsByteLimit, readOnly } = this.#options
    const storedBytes = hasDefaultRingSize && maxRingBytes === Infinity ? log.maxRingBytes : null
    return {
      maxEntries: maxEntriesOf(Math.max(readOnly ? DEFAULT_RING_SIZE : ringSize, this.#ringSizeOf(log))),
      maxBytes: keepsByteLimit ? (storedBytes ?? maxRingBytes) : Infinity,
    }
  }

  storedRingOf(log: Log): StoredRing | undefined {
    if (!this.#options.hasDefaultRingSize) return undefined
    return { ringSize: this.#ringSizeOf(log), maxRingBytes: log.maxRingBytes ?? Infinity }
  }

  /** The earliest releases stored no ring, so a long log of theirs keeps its length. */
  #ringSizeOf(log: Log): number {
    return log.ringSize ?? log.lastId + 1 - log.liveId
  }

  #columnsFor(log: Log): (number | null)[] {
    const { maxAgeMs, ringSize, maxRingBytes } = { ...this.#options, ...this.storedRingOf(log) }
    const ring =
      ringSize > DEFAULT_RING_SIZE
        ? [ringSize, maxRingBytes > Number.MAX_SAFE_INTEGER ? null : maxRingBytes]
        : [0, null]
    return [maxAgeMs > MAX_AGE_MS ? 0 : Math.ceil(maxAgeMs), ...ring]
  }
}
