/*
 * Fills the buffers between a bus and a client that has stopped reading.
 *
 * A route's buffer cannot be seen, but its subscription can: a route that waits stops taking events. Events are published no faster
 * than the route takes them, because an overflow of its queue would pass for backpressure.
 */

import type { Subscription } from '../core/api/bus-like.ts'
import type { BusEvent } from '../core/api/event.ts'
import { sizeOf, utf8Length } from '../core/payload/encoding-cache.ts'
import type { WireBlock } from './endpoint-connection.ts'
import { EndpointRun, type RunContext } from './endpoint-run.ts'
import { nextTurn, POLL_MS, pause, realNow } from './property.ts'

export const MAX_EVENTS = 300_000
const BATCH = { events: 256, bytes: 128_000 }
/** The ring is small, so that a route which replays from it is not mistaken for one that has buffered. */
const BUS = { maxQueued: 2 * BATCH.events, ringSize: BATCH.events, maxRingBytes: 2 * BATCH.bytes }
const SETTINGS = {
  // Repeated events compress so well that they would never fill a socket.
  headers: { 'accept-encoding': 'identity' },
  sampleText: 'x'.repeat(300),
  maxChunks: 10 * MAX_EVENTS,
}
/** What the check's own connection holds: this many bytes, and an event in each of its streams. */
const IN_TRANSIT = { bytes: 256_000, events: 4 }
/** How far the check goes beyond the limit. */
const OVERSHOOT = 1.25
const MEASURED_EVENTS = 3
const MIN_QUIET_MS = 100
/** The total wait for a route that is slow, but never stops. */
const MAX_WAIT_MS = 30_000

/** `stopped`: the route takes no more events, because it waits or has disconnected the client. */
export type FillEnd = 'stopped' | 'over the limit' | 'too few bytes' | 'too slow'

export function bytesOf({ id, event, data }: WireBlock): number {
  return utf8Length(`id: ${id}\n${event === undefined ? '' : `event: ${event}\n`}data: ${data}\n\n`)
}

export class BufferFiller {
  readonly run: EndpointRun
  readonly #context: RunContext
  readonly #maxBufferedBytes: number
  /** The size of each published event that is meant for the client, by ID. */
  readonly #sizes = new Map<number, number>()
  #totalSize = 0
  #largestSize = 0
  /** The bytes that the route adds to an event's size. Negative if it sends only the payload. */
  #overhead = 0
  /** The longest time that an event took to reach the client while that was reading. */
  #paceMs = 0
  /** Counted in polls, so that a busy machine does not use it up. */
  #waitedMs = 0
  /** The subscriptions that bring the client its events, as of `#knownCount`. */
  #feeds: Subscription[] = []
  #knownCount = 0
  #sharesFeeds = false

  static async start(context: RunContext, maxBufferedBytes: number): Promise<BufferFiller> {
    const run = await EndpointRun.start({ ...context, ...SETTINGS }, BUS)
    run.client.acceptsAnyResync = true
    return new BufferFiller(run, context, maxBufferedBytes)
  }

  private constructor(run: EndpointRun, context: RunContext, maxBufferedBytes: number) {
    this.run = run
    this.#context = context
    this.#maxBufferedBytes = maxBufferedBytes
  }

  /** The bytes that may be waiting for the client if the route keeps to the limit. */
  get allowedBytes(): number {
    return this.#maxBufferedBytes + IN_TRANSIT.bytes + IN_TRANSIT.events * this.#largestSize
  }

  /** A route that does nothing for this long is waiting, and not just slow. */
  get quietMs(): number {
    return MIN_QUIET_MS + 3 * this.#paceMs
  }

  /** The number of events for the client since it stopped reading. */
  get unreadCount(): number {
    return this.#sizes.size
  }

  /** The route has yet to take some events from an open subscription. */
  get isRouteBehind(): boolean {
    return this.#currentFeeds().some(({ closed, position }) => !closed && position < this.run.bus.lastEventId)
  }

  /** To be called after a disconnect. Whether the client's own subscription stays open and unread for `patienceMs`. */
  async isAbandoned(patienceMs: number): Promise<boolean> {
    if (this.#sharesFeeds) return false
    await this.#wait(0)
    // The route may take its last event now, and then wait again.
    if (!this.isRouteBehind) await this.publishForClient()
    return !(await this.#whileProgressing(() => this.isRouteBehind, patienceMs))
  }

  /** Connects the client, measures the route while the client reads, and then publishes while it does not. */
  async fill(): Promise<FillEnd> {
    await this.#connectAndMeasure()
    this.#context.trial.step('stop reading, and publish for as long as the route takes events')
    this.#sizes.clear()
    this.#totalSize = 0
    while (this.#bytesBeyondRing() < OVERSHOOT * this.allowedBytes) {
      // The last events are for the rest of the scenario.
      if (this.run.bus.lastEventId >= MAX_EVENTS - 4 * BATCH.events) return 'too few bytes'
      if (this.#waitedMs > MAX_WAIT_MS) return 'too slow'
      this.#publishBatch()
      if (!(await this.#untilTaken())) return 'stopped'
    }
    // A route that writes on a timer needs a tick to fill its buffer, and another with an event to notice that.
    await this.#wait(this.quietMs)
    this.#publishBatch()
    await this.#wait(this.quietMs)
    return (await this.#untilTaken()) ? 'over the limit' : 'stopped'
  }

  async #connectAndMeasure(): Promise<void> {
    const { run } = this
    const { subscriptions } = run.bus
    // The factory and the first request may start subscriptions that belong to no client.
    await this.#connect()
    await run.take({ kind: 'disconnect' })
    await pause()
    const sharedCount = subscriptions.length
    await this.#connect()
    for (let left = MEASURED_EVENTS; left > 0; left--) {
      run.onEvent = (event, block) => {
        this.#overhead = bytesOf(block) - sizeOf(event)
      }
      await this.publishForClient()
      const publishedAt = realNow()
      await run.catchUp()
      this.#paceMs = Math.max(this.#paceMs, realNow() - publishedAt)
    }
    const hasFed = ({ lastDeliveredId }: Subscription) =>
      lastDeliveredId >= (run.client.audit.position.id ?? 0)
    const own = subscriptions.slice(sharedCount).filter(hasFed)
    this.#sharesFeeds = own.length === 0
    this.#feeds = this.#sharesFeeds ? subscriptions.filter(hasFed) : own
    this.#knownCount = subscriptions.length
  }

  async #connect(): Promise<void> {
    await this.run.connect()
    this.#context.trial.step('publish and read some events')
    await this.publishForClient()
    await this.run.catchUp()
  }

  /** Publishes until an event passes the filter. */
  async publishForClient(): Promise<void> {
    const before = this.#sizes.size
    const isDone = () => this.#sizes.size > before || this.run.bus.lastEventId >= MAX_EVENTS
    for (this.#publishBatch(isDone); !isDone(); this.#publishBatch(isDone)) await this.#wait(0)
  }

  /** Publishes at most half of the smallest queue, but at least one event. */
  #publishBatch(isDone = () => this.run.bus.lastEventId >= MAX_EVENTS): void {
    const { smallestQueue } = this.run.bus
    const { filter } = this.#context.expectations
    const maxEvents = Math.min(BATCH.events, Math.floor(smallestQueue.events / 2))
    let bytes = Math.min(BATCH.bytes, smallestQueue.bytes / 2)
    for (let count = 0; !isDone(); count++) {
      if (count > 0 && (count >= maxEvents || sizeOf({ v: 1, ...this.run.nextInput } as BusEvent) > bytes))
        return
      const event = this.run.publishNext()
      const size = sizeOf(event)
      bytes -= size
      if (filter && !filter(event)) continue
      this.#sizes.set(event.id, size)
      this.#totalSize += size
      this.#largestSize = Math.max(this.#largestSize, size)
    }
  }

  /** Resolves with false if the route has events left, and takes none for `quietMs`. */
  async #untilTaken(): Promise<boolean> {
    // Without a subscription to watch, the route gets the time that it needed before.
    await this.#wait(this.#currentFeeds().length > 0 ? 0 : this.#paceMs)
    return this.#whileProgressing(() => this.#takenId() < this.run.bus.lastEventId, this.quietMs)
  }

  /** Waits while `isBehind` holds. Resolves with false if the route takes no event for `patienceMs`. */
  async #whileProgressing(isBehind: () => boolean, patienceMs: number): Promise<boolean> {
    for (let idleMs = 0; idleMs < patienceMs;) {
      if (!isBehind() || this.#waitedMs > MAX_WAIT_MS) return true
      const before = this.#takenId()
      await this.#wait(POLL_MS)
      idleMs = this.#takenId() === before ? idleMs + POLL_MS : 0
    }
    return false
  }

  /** A route may replace its subscription, or open a short one for each poll. */
  #currentFeeds(): Subscription[] {
    return [...this.#feeds, ...this.run.bus.subscriptions.slice(this.#knownCount)]
  }

  #takenId(): number {
    const feeds = this.#currentFeeds()
    const open = feeds.filter(({ closed }) => !closed)
    return Math.min(...(open.length > 0 ? open : feeds.slice(-1)).map(({ position }) => position))
  }

  /** Estimates the bytes of the unread events that only the route can still have. */
  #bytesBeyondRing(): number {
    const { earliestAvailableId, lastEventId } = this.run.bus
    let bytes = this.#totalSize + this.#sizes.size * this.#overhead
    for (let id = earliestAvailableId; id <= lastEventId; id++) {
      const size = this.#sizes.get(id)
      if (size !== undefined) bytes -= size + this.#overhead
    }
    return bytes
  }

  /** Waits for at least a turn of the event loop. This is the check's own delay, so it does not count as a hang. */
  async #wait(ms: number): Promise<void> {
    const { trial } = this.#context
    trial.noteProgress()
    await nextTurn()
    for (let left = ms; left > 0 && !trial.isOver; left -= POLL_MS) {
      await pause()
      this.#waitedMs += POLL_MS
      trial.noteProgress()
    }
  }
}
