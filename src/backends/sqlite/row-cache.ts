/* The rows that replays have recently read from a file, so that a crowd of clients parses and encodes each event once. */

import type { BusEvent } from '../../core/api/event.ts'
import { memoryLimit } from '../../core/memory/heap.ts'
import { after } from '../../util/timer.ts'
import type { OpenLog } from './open-log.ts'

/** For all logs of the file together, in characters of JSON plus `EVENT_WEIGHT` for each event. */
const MAX_WEIGHT = 32 * 2 ** 20
const MIN_WEIGHT = 8 * 2 ** 20
/** Low, because the cache comes on top of the memory budget. */
const BUDGET_SHARE = 1 / 8
const EVENT_WEIGHT = 200
/** The cache is outside `maxTotalBytes`, so it is emptied this long after it began to fill. */
const KEEP_MS = 10_000

interface CachedRow {
  readonly log: OpenLog
  readonly events: readonly BusEvent[]
  readonly weight: number
}

export class RowCache {
  /** Oldest first. */
  readonly #rows = new Set<CachedRow>()
  readonly #byEventId = new Map<OpenLog, Map<number, CachedRow>>()
  #weight = 0
  #maxWeight: number | undefined
  #cancelClear: (() => void) | undefined

  /** The events of the row that has this one. */
  get(log: OpenLog, id: number): readonly BusEvent[] | undefined {
    return this.#byEventId.get(log)?.get(id)?.events
  }

  add(log: OpenLog, events: readonly BusEvent[], jsonLength: number): void {
    if (!events[0] || this.get(log, events[0].id)) return
    const row = { log, events, weight: jsonLength + events.length * EVENT_WEIGHT }
    this.#maxWeight ??= Math.min(MAX_WEIGHT, Math.max(MIN_WEIGHT, memoryLimit() * BUDGET_SHARE))
    for (const oldest of this.#rows) {
      if (this.#weight + row.weight <= this.#maxWeight) break
      this.#delete(oldest)
    }
    const index = this.#byEventId.get(log) ?? new Map<number, CachedRow>()
    for (const { id } of events) index.set(id, row)
    this.#byEventId.set(log, index)
    this.#rows.add(row)
    this.#weight += row.weight
    this.#cancelClear ??= after(KEEP_MS, () => this.clear())
  }

  /** Drops the rows that have an event up to `toId`. */
  trim(log: OpenLog, toId: number): void {
    for (const [id, row] of this.#byEventId.get(log) ?? []) if (id <= toId) this.#delete(row)
  }

  clear(): void {
    for (const row of this.#rows) this.#delete(row)
    this.#cancelClear?.()
    this.#cancelClear = undefined
  }

  #delete(row: CachedRow): void {
    const index = this.#byEventId.get(row.log)
    for (const { id } of row.events) index?.delete(id)
    if (index?.size === 0) this.#byEventId.delete(row.log)
    this.#rows.delete(row)
    this.#weight -= row.weight
  }
}
