/*
 * One memory limit for the rings of many buses. When it is exceeded, the oldest event of all is dropped.
 *
 * A queue has one entry for each event, in the order of arrival, that names the event's ring. A ring also drops events by its own
 * limits, always its oldest. So its first entries in the queue may be stale, and counting tells how many. They are skipped at the
 * head, and filtered out when they outnumber the others. An event therefore costs amortized O(1), however many rings there are.
 */

import type { KeptRing } from '../../bus-internals/registered-bus.ts'
import { createFinalizer, type Weak, weakly } from '../../util/weak.ts'

/** An event is retained as its object and as its JSON, which are about the same size. */
const COPIES_PER_EVENT = 2
/** Generous for the envelope and its cache, since the small objects of `data` take more than their JSON. */
const EVENT_OVERHEAD_BYTES = 640
/** A queue with no more stale entries than this is not worth filtering. */
const MIN_STALE_ENTRIES = 1024

/** What one ring is charged for. */
interface Account {
  /** Weak, so that a bus that its registry has released can be collected with its events. */
  readonly ring: Weak<KeptRing>
  events: number
  bytes: number
  /** Its entries in the queue. Those beyond `events` are stale. */
  entries: number
}

export class HistoryBudget {
  /** The estimated memory of all retained events. */
  bytes = 0
  readonly #maxBytes: number
  readonly #finalizer = createFinalizer((account: Account) => this.#charge(account, undefined))
  #events = 0
  #queue: Account[] = []
  #head = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** Charges for a ring from now on. The events that it has count as new. Call the returned function when its bus has replaced it. */
  add(ring: KeptRing): () => void {
    const account: Account = { ring: weakly(ring), events: 0, bytes: 0, entries: 0 }
    this.#finalizer?.register(ring, account)
    ring.watch((appendedBytes) => {
      if (appendedBytes === undefined) return this.#charge(account, ring)
      // It cannot be retained, and must not cost the other rings their events.
      if (memoryOf(1, appendedBytes) > this.#maxBytes) while (ring.size > 0) ring.dropOldest()
      this.#update(account, ring, Math.min(ring.size, 1))
    })
    this.#update(account, ring, ring.size)
    return () => this.#charge(account, undefined)
  }

  #update(account: Account, ring: KeptRing, newEvents: number): void {
    this.#charge(account, ring)
    account.entries += newEvents
    for (let count = 0; count < newEvents; count++) this.#queue.push(account)
    while (this.bytes > this.#maxBytes) this.#dropOldest()
    if (this.#queue.length > 2 * this.#events + MIN_STALE_ENTRIES) this.#compact()
  }

  /** Makes an account agree with its ring, or with none. */
  #charge(account: Account, ring: KeptRing | undefined): void {
    const events = ring?.size ?? 0
    const bytes = memoryOf(events, ring?.bytes ?? 0)
    this.#events += events - account.events
    this.bytes += bytes - account.bytes
    account.events = events
    account.bytes = bytes
  }

  #dropOldest(): void {
    const account = this.#queue[this.#head++] as Account
    if (account.entries-- > account.events) return
    const ring = account.ring.deref()
    ring?.dropOldest()
    this.#charge(account, ring)
  }

  #compact(): void {
    const live: Account[] = []
    for (const account of this.#queue.slice(this.#head)) {
      if (account.entries > account.events) account.entries--
      else live.push(account)
    }
    this.#queue = live
    this.#head = 0
  }
}

function memoryOf(events: number, jsonBytes: number): number {
  return events * EVENT_OVERHEAD_BYTES + jsonBytes * COPIES_PER_EVENT
}
