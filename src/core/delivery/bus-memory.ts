/* What one bus holds of the memory budget: its ring, and the events that have left the ring but not every queue and replay. */

import { WeakList } from '../../util/weak-list.ts'
import type { BusEvent } from '../api/event.ts'
import { charge, type Holder, type Weighing } from '../memory/budget.ts'
import { cacheOf, weightOf } from '../payload/encoding-cache.ts'
import type { Replay } from '../retention/replay.ts'
import type { EventRing, RingSpan } from '../retention/ring.ts'

/** A subscription, as far as the budget needs it. */
interface WeighedReader {
  readonly hasUnread: boolean
  /** Its unread replays. */
  readonly replays: readonly Replay[]
  /** Calls back with each event that `releaseBacklog` would drop, oldest first, until that returns false. */
  visitBacklog(visit: (event: BusEvent) => boolean): void
  releaseBacklog(): void
}

/** What one reader holds that has left the ring. */
interface Holding {
  readonly reader: WeighedReader
  readonly queuedBytes: number
  readonly spans: RingSpan[]
}

let tallies = 0

/** Makes sure that a check comes, which forgets the closed subscriptions that were read. */
const CLOSED_READER_BYTES = 1000

/** Its ring keeps it alive, and may outlive the bus. So it must not refer to a bus without subscribers. */
export class BusMemory implements Holder {
  usedAt: number | undefined
  /** False if the user has chosen a byte limit that takes the place of the budget for the ring. */
  coversRing = true
  /** False if the events hold no strings of the user's. */
  mayHoldSlices = true
  /** Called with the ring that replaces the present one. */
  onRing: ((ring: EventRing) => void) | undefined
  #ring: EventRing
  #subscribers: ReadonlySet<WeighedReader> = new Set()
  #closed: WeakList<WeighedReader> | undefined

  private constructor(ring: EventRing) {
    this.#ring = ring
    ring.holder = this
  }

  /** A ring that a registry has kept is in the budget already. */
  static of(ring: EventRing, subscribers: ReadonlySet<WeighedReader>): BusMemory {
    const memory = ring.holder instanceof BusMemory ? ring.holder : new BusMemory(ring)
    memory.#subscribers = subscribers
    return memory
  }

  setRing(ring: EventRing): void {
    this.#ring = ring
    ring.holder = this
    this.onRing?.(ring)
  }

  get hasKeys(): boolean {
    return this.#ring.hasKeys
  }

  detachSlices(): void {
    if (this.mayHoldSlices) this.#ring.detachSlices()
  }

  /** A subscriber joins. A bus that was never charged is too small to matter. */
  noteReader(): void {
    if (this.usedAt !== undefined) charge(this, 0)
  }

  /** A subscription that has closed keeps its backlog until that is read. */
  addClosed(reader: WeighedReader): void {
    if (this.usedAt === undefined) return
    this.#closed ??= new WeakList()
    this.#closed.add(reader)
    charge(this, CLOSED_READER_BYTES)
  }

  weigh(): Weighing | undefined {
    const { holdings, heldBytes } = this.#weighHoldings()
    const bytes = heldBytes + (this.coversRing ? this.#ring.weightWithKeys : 0)
    if (bytes + holdings.length === 0) return undefined
    return {
      bytes,
      shed: (share) => (heldBytes < share ? this.#shedRing(share) : this.#release(holdings, heldBytes)),
    }
  }

  #shedRing(bytes: number): void {
    const ring = this.#ring
    const left = ring.weightWithKeys - bytes
    while (ring.weightWithKeys > left && ring.size > 0) ring.shedOldest()
  }

  /** Releases the holdings above the average. A few small events that wait for a filtered subscriber stay. */
  #release(holdings: readonly Holding[], totalBytes: number): void {
    for (const { reader, queuedBytes, spans } of holdings) {
      if ((queuedBytes + this.#weighSpans(spans)) * holdings.length < totalBytes) continue
      for (const replay of reader.replays) replay.release()
      if (queuedBytes > 0) reader.releaseBacklog()
    }
  }

  /** The total counts once what several readers hold. */
  #weighHoldings(): { holdings: Holding[]; heldBytes: number } {
    const { earliestId } = this.#ring
    const tally = ++tallies
    const sums = { reader: 0, all: 0 }
    const count = (event: BusEvent): boolean => {
      if (event.id >= earliestId) return false
      const weight = weightOf(event)
      sums.reader += weight
      // For a million references, a `Set` takes ten times as long as this mark.
      const cache = cacheOf(event)
      if (cache.tally !== tally) sums.all += weight
      cache.tally = tally
      return true
    }
    const holdings = this.#readersWithBacklog().map((reader) => {
      sums.reader = 0
      reader.visitBacklog(count)
      return { reader, queuedBytes: sums.reader, spans: reader.replays.map(({ span }) => span) }
    })
    return { holdings, heldBytes: sums.all + this.#weighSpans(holdings.flatMap(({ spans }) => spans)) }
  }

  #readersWithBacklog(): WeighedReader[] {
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
