import type { BusHub } from '../../../bus-internals/hub-of.ts'
import { hubOf } from '../../../bus-internals/hub-of.ts'
import type { BusLike } from '../../../core/api/bus-like.ts'
import { DeferredReads } from './deferred-reads.ts'

/** A stream, as far as it concerns the others of its bus. */
interface OpenStream {
  /** Every event up to this id has left, or was filtered. */
  readonly position: number
  /** It is given retained events, and keeps them alive. */
  readonly isReplaying: boolean
  /** `hadEnded`: the bus had ended before, and its last events may still be read. */
  onBusClose(hadEnded: boolean): void
  /** The bus has long been without its backend. */
  onOutage(): void
  sendDeferred(): void
  evict(): void
}

const streamsByBus = /* @__PURE__ */ new WeakMap<BusLike, OpenStreams>()

/**
 * The open streams of one bus. They share listeners for its close and its outages, and a bound on what they keep alive of its ring.
 *
 * A client that is given what it missed holds the ring as it was when that began. So one slow client costs as much memory as
 * the ring, and forty that came at different times cost forty times as much. To bound that, such a client that is more than
 * two rings behind is evicted when another one begins to hold the ring.
 */
export class OpenStreams {
  readonly deferredReads: DeferredReads
  readonly #bus: BusLike
  readonly #forgetBus: () => void
  readonly #forgetOutages: (() => void) | undefined
  readonly #streams = new Set<OpenStream>()
  /**
   * Clients that are replaying keep old copies of the ring. These are the last events of the newest copy, and of the one before
   * it. The two copies have no event in common.
   */
  #lastHeldHead = 0
  #headHeldBefore = 0

  /** To be followed by `add`. */
  static of(bus: BusLike, hub: BusHub): OpenStreams {
    const streams = streamsByBus.get(bus) ?? new OpenStreams(bus, hub)
    streamsByBus.set(bus, streams)
    return streams
  }

  /** An ended bus has no subscribers, but its streams still hold sockets and buffers. Throws at `maxSubscribers` of them. */
  static checkLimit(bus: BusLike): void {
    const open = streamsByBus.get(bus)
    if (open && bus.ended && !bus.closed) hubOf(bus).checkLimit(open.#streams.size)
  }

  private constructor(bus: BusLike, hub: BusHub) {
    this.#bus = bus
    this.deferredReads = new DeferredReads(hub, () => {
      for (const stream of this.#streams) stream.sendDeferred()
    })
    this.#forgetBus = hub.onClose((hadEnded) => {
      for (const stream of this.#streams) stream.onBusClose(hadEnded)
    })
    this.#forgetOutages = hub.store?.backend?.outage.onProlonged(() => {
      for (const stream of this.#streams) stream.onOutage()
    })
  }

  add(stream: OpenStream): void {
    this.#streams.add(stream)
  }

  delete(stream: OpenStream): void {
    this.#streams.delete(stream)
    if (this.#streams.size > 0) return
    this.deferredReads.stop()
    this.#forgetBus()
    this.#forgetOutages?.()
    streamsByBus.delete(this.#bus)
  }

  /** To be called before `reader` begins to hold the ring as it is now. */
  makeRoomFor(reader: OpenStream): void {
    const { earliestAvailableId, lastEventId } = this.#bus
    // The ring is empty, as after a restart, when everybody comes at once.
    if (earliestAvailableId > lastEventId) return
    // The bus still has a part of the ring that was held last, so this one shares it.
    if (earliestAvailableId <= this.#lastHeldHead) return
    for (const stream of this.#streams) {
      if (stream !== reader && stream.isReplaying && stream.position < this.#headHeldBefore) stream.evict()
    }
    this.#headHeldBefore = this.#lastHeldHead
    this.#lastHeldHead = lastEventId
  }
}
