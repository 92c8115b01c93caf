/* Which events a log keeps: its ring, its byte and age limits, and what it holds for stored states. See bus-internals/holds.ts. */

import { MAX_HELD_BYTES, MAX_HELD_EVENTS, MAX_HELD_MS } from '../../../bus-internals/holds.ts'
import { HANDLER_PREFIX } from '../../../bus-internals/states.ts'
import { DEFAULT_RING_SIZE } from '../../../core/api/options.ts'
import { maxEntriesOf } from '../../log/options.ts'
import { bytesOf, firstIdOf, type Row, splitRow } from './rows.ts'
import { decodeText, type Log, type Tables } from './tables.ts'

/** Events are deleted, and holds are checked, once in this many, or more often in a small ring. */
const STEP = 500
/** How long the buses of a log are told that a state has lost its hold. */
const LOST_HOLDS_MS = 60_000

/** The states that have lost their hold, and when, by `Date.now()`. */
interface LostHolds {
  readonly names: readonly string[]
  readonly at: number
}

interface Hold {
  readonly name: string
  readonly nextId: number
}

export interface Limits {
  readonly maxEntries: number
  readonly maxBytes: number
}

/** Deletes the events that have reached an age, but for those that a projection needs. Events without a time count from now. */
export function expireEvents(tables: Tables, log: Log, maxAgeMs: number): void {
  const now = Date.now()
  const young = tables.firstYoung(log, now - maxAgeMs)
  const isEmpty = young.id > log.lastId
  const time = Math.min(young.time ?? now, now)
  if (!isEmpty && time !== young.time) tables.capTimes(log, now)
  log.liveId = young.id
  const dueAt = isEmpty || log.maxAgeMs === 0 ? null : Math.ceil(time + log.maxAgeMs)
  tables.update(log.number, 'live_id = ?, due_at = ?', log.liveId, dueAt)
  releaseExpired(tables, log)
}

/** Deletes the expired events that no projection needs any more. */
export function releaseExpired(tables: Tables, log: Log): void {
  if (log.liveId === log.firstId) return
  const [oldest] = holdsOfExpired(tables, log, log.liveId)
  tables.deleteUpTo(log, (oldest?.nextId ?? log.liveId) - 1)
}

/** A process can stop between storing an event and storing the state that has it, so projections hold expired events. Handlers do not. */
export function holdsOfExpired(tables: Tables, log: Log, liveId: number): Hold[] {
  return holdsOf(tables, log).filter(
    ({ name, nextId }) => nextId < liveId && !name.startsWith(HANDLER_PREFIX),
  )
}

/** The stored states that have lost their hold lately. */
export function lostHoldsOf({ lostHolds }: Log): readonly string[] | undefined {
  const lost: LostHolds | null = lostHolds && JSON.parse(decodeText(lostHolds) || 'null')
  return lost && Date.now() - lost.at < LOST_HOLDS_MS ? lost.names : undefined
}

/** The states whose next event is stored, the oldest first. */
function holdsOf(tables: Tables, log: Log): Hold[] {
  return tables
    .listStates(log)
    .map(({ name, lastEventId }) => ({ name, nextId: Math.max(lastEventId, 0) + 1 }))
    .filter(({ nextId }) => nextId >= log.firstId)
}

/** The bytes of the events from `firstId` to `lastId`. Counting reads every row, so a bus keeps its counts. */
interface Count {
  readonly of: string
  firstId: number
  lastId: number
  bytes: number
}

export class Retention {
  readonly #tables: Tables
  readonly #openProjections: () => readonly string[]
  #withinBytes: Count | undefined
  #held: Count | undefined
  #checkedId = -Infinity

  /** The projections that this process has open hold their events under any limits, since their next save is at most seconds away. */
  constructor(tables: Tables, openProjections: () => readonly string[]) {
    this.#tables = tables
    this.#openProjections = openProjections
  }

  /** Deletes what exceeds the limits and is not held. The byte limit spares the events from `sparedId` on. Returns whether a hold was lost. */
  trim(log: Log, { maxEntries, maxBytes }: Limits, sparedId: number): boolean {
    const ringId = log.lastId + 1 - maxEntries
    const bytesId = maxBytes < Infinity ? Math.min(this.firstIdWithin(log, maxBytes), sparedId) : 0
    const step = Math.min(Math.max((maxEntries - maxEntriesOf(0)) / 16, 8), STEP)
    const exceedsRing = ringId >= log.firstId + step && log.lastId >= this.#checkedId + step
    if (!exceedsRing && bytesId - log.firstId <= (log.lastId - bytesId) / 8) return false
    this.#checkedId = log.lastId

    const keptId = Math.max(ringId, bytesId)
    const open = this.#openProjections()
    const mayHold = (name: string): boolean =>
      name.startsWith(HANDLER_PREFIX) || maxEntries >= maxEntriesOf(DEFAULT_RING_SIZE)
    const holds = holdsOf(this.#tables, log)
    // A new projection has no row yet.
    const unsaved = log.firstId === 1 ? open.filter((name) => !holds.some((hold) => hold.name === name)) : []
    const behind = [...unsaved.map((name) => ({ name, nextId: 1 })), ...holds].filter(
      ({ name, nextId }) => nextId < keptId && ((nextId >= bytesId && mayHold(name)) || open.includes(name)),
    )
    const held = behind.find(({ nextId }) => this.#isWithinBounds(log, nextId))
    this.#tables.deleteUpTo(log, (held?.nextId ?? keptId) - 1)
    const names = behind.filter(({ nextId }) => nextId < log.firstId).map(({ name }) => name)
    if (names.length === 0) return false
    const lost: LostHolds = { names, at: Date.now() }
    this.#tables.update(log.number, 'lost_holds = ?', JSON.stringify(lost))
    return true
  }

  /** A state has moved from one ID to another, and may have passed held events. Returns whether they are worth a `trim`. */
  isReleaseDue(earlierId: number, id: number): boolean {
    if (Math.floor(id / STEP) === Math.floor(earlierId / STEP)) return false
    this.#checkedId = -Infinity
    return true
  }

  /** The oldest ID from which the events fit into the limit. */
  firstIdWithin(log: Log, maxBytes: number): number {
    const known = this.#withinBytes
    const count = this.#count(log, known && known.firstId >= log.firstId ? known : undefined, log.firstId)
    this.#withinBytes = count
    if (count.bytes <= maxBytes) return count.firstId
    for (let row = this.#rowWith(log, count.firstId); row; row = this.#rowWith(log, count.firstId)) {
      for (const text of splitRow(row).slice(count.firstId - firstIdOf(row.json))) {
        count.bytes -= bytesOf(text)
        count.firstId++
        if (count.bytes <= maxBytes) return count.firstId
      }
      count.firstId = row.lastId + 1
    }
    return count.firstId
  }

  #rowWith(log: Log, id: number): Row | undefined {
    const [row] = this.#tables.rows(log, id - 1, id)
    return row
  }

  /** Continues a count, or starts one at `firstId`. */
  #count(log: Log, known: Count | undefined, firstId: number): Count {
    const of = `${log.epoch} ${this.#tables.rollbacks}`
    const count = known?.of === of ? known : { of, firstId, lastId: firstId - 1, bytes: 0 }
    count.bytes += this.#tables.bytesAfter(log, count.lastId)
    count.lastId = log.lastId
    return count
  }

  /** Whether the events from this ID on are within the bounds of a hold. */
  #isWithinBounds(log: Log, id: number): boolean {
    const tables = this.#tables
    // The rows that were deleted since the last count are left in it until that matters.
    this.#held = this.#count(log, this.#held && this.#held.firstId <= id ? this.#held : undefined, id)
    if (this.#held.bytes > MAX_HELD_BYTES) this.#held = this.#count(log, undefined, id)
    const start = 'held_since = CASE WHEN held_id IS ? THEN held_since ELSE ? END, held_id = ?'
    tables.update(log.number, start, id, Date.now(), id)
    const since = tables.value(
      'SELECT held_since AS value FROM main.resumable_bus_logs WHERE log = ?',
      log.number,
    )
    return (
      this.#held.bytes <= MAX_HELD_BYTES &&
      log.lastId - id < MAX_HELD_EVENTS &&
      Date.now() - (since as number) <= MAX_HELD_MS
    )
  }
}
