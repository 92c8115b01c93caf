/* What one bus holds of the memory budget: its ring, and the events that have left the ring but not every queue and replay. */

import { WeakList } from '../../util/weak-list.ts'
import type { BusEvent } from '../api/event.ts'
import { charge, type Holder, type Weighing } from '../memory/budget.ts'
import { cacheOf, weightOf } from '../payload/encoding-cache.ts'
import type { Replay } from '../retention/replay.ts'
import type { EventRing, RingBudget, RingSpan } from '../retention/ring.ts'

/** A subscription, as far as the budget needs it. */
interface Reader {
  readonly hasUnread: boolean
  /** Its unread replays. */
  readonly replays: readonly Replay[]
  /** Calls back with each event that `releaseBacklog` would drop, oldest first, until that returns false. */
  visitBacklog(visit: (event: BusEvent) => boolean): void
  releaseBacklog(): void
}

/** What one reader holds that has left the ring. */
interface Backlog {
  readonly reader: Reader
  readonly queuedBytes: number
  readonly spans: RingSpan[]
}

let tallies = 0

/** Makes sure that a check comes, which forgets the closed subscriptions that were read. */
const CLOSED_READER_BYTES = 1000

/** Its ring keeps it alive, and may outlive the bus. So it must not refer to a bus without subscribers. */
export class BusMemory implements Holder {
  usedAt: number | undefined
  #ring: EventRing
  #subscribers: ReadonlySet<Reader> = new Set()
  #closed: WeakList<Reader> | undefined
  #coversRing = true
  #budget: RingBudget | undefined
  #leaveBudget: (() => void) | undefined

  private constructor(ring: EventRing) {
    this.#ring = ring
    ring.holder = this
  }

  /** A ring that a registry has kept is in the budget already. */
  static of(ring: EventRing, subscribers: ReadonlySet<Reader>, coversRing: boolean): BusMemory {
    const memory = ring.holder instanceof BusMemory ? ring.holder : new BusMemory(ring)
    memory.#subscribers = subscribers
    memory.#coversRing = coversRing
    return memory
  }

  /** False if the user has chosen a byte limit for the ring. */
  coverRing(isCovered: boolean): void {
    this.#coversRing = isCovered
  }

  /** Counts the ring toward the limit of a registry, unless it counts toward one already. */
  join(budget: RingBudget): void {
    this.#budget ??= budget
    this.#leaveBudget ??= budget.add(this.#ring)
  }

  /** The new ring takes the place of the old one in both budgets. */
  setRing(ring: EventRing): void {
    this.#leaveBudget?.()
    this.#ring = ring
    ring.holder = this
    this.#leaveBudget = this.#budget?.add(ring)
  }

  get hasKeys(): boolean {
    return this.#ring.hasKeys
  }

  detachSlices(): void {
    this.#ring.detachSlices()
  }

  /** A subscriber joins. A bus that was never charged is too small to matter. */
  noteReader(): void {
    if (this.usedAt !== undefined) charge(this, 0)
  }

  /** A subscription that has closed keeps its backlog until that is read. */
  addClosed(reader: Reader): void {
    if (this.usedAt === undefined) return
    this.#closed ??= new WeakList()
    this.#closed.add(reader)
    charge(this, CLOSED_READER_BYTES)
  }

  weigh(): Weighing | undefined {
    const { backlogs, backlogBytes } = this.#weighBacklogs()
    const bytes = backlogBytes + (this.#coversRing ? this.#ring.weightWithKeys : 0)
    if (bytes + backlogs.length === 0) return undefined
    return {
      bytes,
      shed: (share) => (backlogBytes < share ? this.#shedRing(share) : this.#release(backlogs, backlogBytes)),
    }
  }

  #shedRing(bytes: number): void {
    const ring = this.#ring
    const left = ring.weightWithKeys - bytes
    while (ring.weightWithKeys > left && ring.size > 0) ring.shedOldest()
  }

  /** Releases the backlogs above the average. A few small events that wait for a filtered subscriber stay. */
  #release(backlogs: readonly Backlog[], totalBytes: number): void {
    for (const { reader, queuedBytes, spans } of backlogs) {
      if ((queuedBytes + this.#weighSpans(spans)) * backlogs.length < totalBytes) continue
      for (const replay of reader.replays) replay.release()
      if (queuedBytes > 0) reader.releaseBacklog()
    }
  }

  /** The total counts once what several readers hold. */
  #weighBacklogs(): { backlogs: Backlog[]; backlogBytes: number } {
    const { firstIdInMemory } = this.#ring
    const tally = ++tallies
    const sums = { reader: 0, all: 0 }
    const count = (event: BusEvent): boolean => {
      if (event.id >= firstIdInMemory) return false
      const weight = weightOf(event)
      sums.reader += weight
      // For a million references, a `Set` takes ten times as long as this mark.
      const cache = cacheOf(event)
      if (cache.tally !== tally) sums.all += weight
      cache.tally = tally
      return true
    }
    const backlogs = this.#readersWithBacklog().map((reader) => {
      sums.reader = 0
      reader.visitBacklog(count)
      return { reader, queuedBytes: sums.reader, spans: reader.replays.map(({ span }) => span) }
    })
    return { backlogs, backlogBytes: sums.all + this.#weighSpans(backlogs.flatMap(({ spans }) => spans)) }
  }

  #readersWithBacklog(): Reader[] {
    const closed = this.#closed?.values() ?? []
    for (const reader of closed) if (!reader.hasUnread) this.#closed?.delete(reader)
    return [...this.#subscribers, ...closed].filter((reader) => reader.hasUnread)
  }

  /** Counts once what several spans cover, and not what the ring still has. */
  #weighSpans(spans: RingSpan[]): number {
    const [ringStart] = this.#ring.span
    let bytes = 0
    let counted = 0
    for (const [from, to] of spans.sort(([one], [other]) => one - other)) {
      const end = Math.max(counted, Math.min(to, ringStart))
      bytes += Math.max(0, end - Math.max(from, counted))
      counted = end
    }
    return bytes
  }
}
