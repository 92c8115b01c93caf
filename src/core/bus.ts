/**
 * The bus in memory: publish once, and every subscriber gets every event once, in order, or is told in its stream what it
 * missed.
 *
 * It keeps the last `ringSize` events, within `maxRingBytes`. A subscriber without a cursor gets what comes from now on. One
 * with a cursor gets what it missed first, led by `state_resync_required` where some of that is gone. A subscriber whose
 * queue is full is evicted, or goes on out of the ring (`onEvicted`); nobody else waits for it.
 */

import { dispose } from '../internal/dispose.ts'
import { sizeOf } from '../internal/kept.ts'
import type { CloseOptions, SubscribeOptions, Subscription } from './bus-like.ts'
import type { BusStats } from './diagnostics.ts'
import { draftOf, rejection } from './draft.ts'
import type {
  AnyEvents,
  BusEvent,
  EventMap,
  EventOf,
  Frame,
  PublishInput,
  StateResyncRequired,
} from './event.ts'
import { Hub } from './hub.ts'
import {
  type CheckedBusOptions,
  type CheckedSubscribeOptions,
  checkBusOptions,
  checkCloseOptions,
  checkSubscribeOptions,
  type EventBusOptions,
} from './options.ts'
import { Replay, resyncFor, startCursor } from './replay.ts'
import { EventRing } from './ring.ts'
import { BusSubscription, type RetainedEvents } from './subscription.ts'

export class EventBus<Events extends EventMap<Events> = AnyEvents> {
  readonly #options: CheckedBusOptions
  readonly #ring: EventRing
  readonly #hub: Hub
  /** For subscribers that fall behind their queue. */
  readonly #retained: RetainedEvents = {
    covers: (cursor) => cursor + 1 >= this.earliestAvailableId,
    replayTo: (subscriber, cursor, options) => {
      subscriber.skipTo(this.lastEventId)
      return this.#replay(subscriber, cursor, options, resyncFor(cursor, this.epoch, this))
    },
  }
  #ended = false
  #closed = false

  /**
   * Throws `TypeError` or `RangeError` naming the option. `ring` and `hub` are for a bus that stores its events before anybody
   * gets them, as that of `resumable-bus/sqlite`: it keeps both, and has a `publish` of its own.
   */
  constructor(options: EventBusOptions = {}, ring?: EventRing, hub?: Hub) {
    this.#options = checkBusOptions(options)
    this.#ring = ring ?? new EventRing(this.#options)
    this.#hub = hub ?? new Hub(this.#options.onDiagnostic)
  }

  /** Names this run of ids. A cursor of another epoch cannot be resumed. */
  get epoch(): string {
    return this.#options.epoch
  }

  /** The id of the last event; `startAfterId` on a fresh bus. */
  get lastEventId(): number {
    return this.#ring.lastId
  }

  /** The oldest retained id, or the next id where nothing is retained. */
  get earliestAvailableId(): number {
    return this.#ring.earliestId
  }

  get subscriberCount(): number {
    return this.#hub.subscribers.size
  }

  /** No more events come. What is retained stays readable until `close()`. */
  get ended(): boolean {
    return this.#ended
  }

  get closed(): boolean {
    return this.#closed
  }

  /**
   * Gives an event to every subscriber and retains it. Never throws, never waits.
   *
   * Returns the frozen event. Returns undefined, without a report, when the bus has ended; and when the input cannot be an
   * event: then no id is used, nobody sees anything, and the diagnostic `event_rejected` says why. With a byte cap, that
   * includes data that JSON cannot carry.
   *
   * Called from inside a callback of the bus, it gives the event its id and its place in the ring at once. Subscribers get
   * it after the event that is being given to them.
   */
  publish(input: PublishInput<Events>): EventOf<Events> | undefined {
    if (this.#ended) return undefined
    const { measured } = this.#options
    const draft = draftOf(input, measured)
    // Getters and `toJSON` have run, and may have ended the bus.
    if (this.#ended) return undefined
    if (draft.id === undefined) return this.#hub.reject(draft)
    draft.id = this.lastEventId + 1
    if (draft.id > Number.MAX_SAFE_INTEGER) return this.#hub.reject(rejection('ids_exhausted', draft.type))
    const event = Object.freeze(draft) as BusEvent
    const bytes = measured ? sizeOf(event) : 0
    this.#ring.append(event, bytes)
    this.#hub.deliver(event, bytes)
    return event as EventOf<Events>
  }

  /**
   * Registers a subscriber before it returns. The subscriber gets exactly the events above the present `lastEventId`, also
   * those that are published before anybody iterates, after a replay if it asked for one.
   *
   * Returns a subscription that has ended on a closed bus, with an aborted signal, and on an ended bus without `lastEventId`
   * or `from`. Throws `SubscriberLimitExceededError` (`code: 'subscriber_limit_exceeded'`) at `maxSubscribers`, and
   * `TypeError` or `RangeError` naming a bad option; then nobody is registered.
   */
  subscribe(options: SubscribeOptions<EventOf<Events>> = {}): Subscription<Frame<Events>> {
    const checked = checkSubscribeOptions(options as SubscribeOptions, this.#options)
    const { signal, epoch, label } = checked
    const isOver = this.#closed || signal?.aborted
    if (!isOver && !this.#ended) this.#hub.checkLimit(this.#options.maxSubscribers)

    const subscription = new BusSubscription(this.#hub, checked, this.lastEventId, this.#retained)
    const cursor = startCursor(checked, this)
    if (cursor !== undefined) {
      const resync = resyncFor(cursor, epoch, this)
      subscription.resume(cursor, this.#replay(subscription, cursor, checked, resync))
      // Announced only now: whoever hears of it may publish, and that is live for this subscriber.
      if (resync && !isOver) this.#hub.announce('resyncs', resync, label)
    }
    if (isOver || this.#ended) subscription.close({ drain: !isOver })
    return subscription as Subscription<Frame<Events>>
  }

  /**
   * Ends the events: `publish` returns undefined, and live subscribers are done once they have read what is queued.
   * `subscribe` with `lastEventId` or `from` still works, and ends after its replay. A second call does nothing.
   */
  end(): void {
    // A second call finds no subscriber.
    this.#ended = true
    this.#hub.closeAll(true)
  }

  /** Ends everything, also on a bus that has ended. What is queued may still be read; `drain: false` drops it. */
  close(options: CloseOptions = {}): void {
    const drain = checkCloseOptions(options)
    // Nothing is left to close, and nothing is to be dropped.
    if (drain && this.#closed) return
    const hadEnded = drain && this.#ended
    this.#ended = this.#closed = true
    this.#hub.closeAll(drain)
    // After `closeAll`, which may have to wait for a fan-out: whoever is behind its queue still needs the ring.
    this.#hub.inTurn(() => this.#ring.clear())
    for (const listener of this.#hub.closeListeners) listener(hadEnded)
  }

  stats(): BusStats {
    const { lastEventId, earliestAvailableId } = this
    return {
      ...this.#hub.counts,
      published: lastEventId - this.#options.startAfterId,
      lastEventId,
      earliestAvailableId,
      ringEvents: this.#ring.size,
      ringBytes: this.#ring.bytes,
      subscribers: Array.from(this.#hub.subscribers, (subscriber) => subscriber.stats),
    }
  }

  /** `close({ drain: false })`. */
  [dispose](): void {
    this.close({ drain: false })
  }

  #replay(
    subscriber: BusSubscription,
    cursor: number,
    { filter }: CheckedSubscribeOptions,
    resync: StateResyncRequired | undefined,
  ): Replay {
    return new Replay(this.#ring.view(), cursor, this.lastEventId, resync, filter && subscriber)
  }
}
