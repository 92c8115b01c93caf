/**
 * The bus, shared by several processes. Its log is a Redis Stream, which every node follows.
 *
 * Subscriptions, frames, caps, warnings and evictions are those of `EventBus`. A cursor is compared with the stream itself, so it
 * means the same on every node.
 */

import type { CloseOptions, SubscribeOptions, Subscription } from '../core/bus-like.ts'
import type { BusStats } from '../core/diagnostics.ts'
import { draftOf, rejection } from '../core/draft.ts'
import {
  type AnyEvents,
  controlFrame,
  type EventMap,
  type EventOf,
  type Frame,
  type PublishInput,
  type StateResyncRequired,
} from '../core/event.ts'
import { Hub } from '../core/hub.ts'
import { type CheckedSubscribeOptions, checkCloseOptions, checkSubscribeOptions } from '../core/options.ts'
import { resyncFor, startCursor } from '../core/replay.ts'
import type { PlacedSnapshot, RemoteStateKeeper } from '../core/snapshot.ts'
import type { RetainedEvents } from '../core/subscription.ts'
import { afterTurn } from '../internal/after-turn.ts'
import { asyncDispose } from '../internal/dispose.ts'
import { envelopeJson } from '../internal/kept.ts'
import { runSoon } from '../internal/run-soon.ts'
import { after } from '../internal/timer.ts'
import { BackendUnavailableError, errorCodeOf } from './errors.ts'
import type { NodeLog } from './node-log.ts'
import type { CheckedRedisOptions } from './options.ts'
import { PublishQueue } from './publish-queue.ts'
import { RedisReplay } from './replay.ts'
import { RedisSubscription } from './subscription.ts'

/** The beginning of the JSON of an event that has no id yet. */
const NO_ID = '{"id":0,'

export class RedisBus<Events extends EventMap<Events> = AnyEvents> implements RemoteStateKeeper {
  readonly #options: CheckedRedisOptions
  readonly #hub: Hub
  readonly #log: NodeLog
  readonly #queue: PublishQueue
  /** For subscribers that fall behind their queue. */
  readonly #retained: RetainedEvents = {
    covers: (cursor) => cursor + 1 >= this.earliestAvailableId,
    replayTo: (subscriber, cursor, options) => {
      const subscription = subscriber as RedisSubscription
      const resync = resyncFor(cursor, subscription.liveEpoch, this)
      subscription.liveEpoch = this.epoch
      subscription.skipTo(this.lastEventId)
      const replay = this.#replay(subscription, cursor, options)
      replay.begin(cursor, resync)
      // A moment later, since `onDiagnostic` may end this subscription.
      if (resync) runSoon(() => this.#hub.announce('resyncs', resync, options.label))
      return replay
    },
  }
  #published = 0
  /** By the last diagnostic about Redis; true before the first one. */
  #isAvailable = true
  #ended = false
  #closed = false
  #closing: Promise<void> | undefined
  #ending: Promise<void> | undefined
  /** Settles when every state was stored that projections have handed over. */
  #saving: Promise<unknown> | undefined

  /** For `createRedisBus`, which has opened the log. */
  constructor(options: CheckedRedisOptions, log: NodeLog) {
    const hub = new Hub(options.onDiagnostic)
    const queue = new PublishQueue(log, options.timeoutMs)
    this.#options = options
    this.#hub = hub
    this.#log = log
    this.#queue = queue
    log.listen({
      onEvent(event, bytes, mark) {
        hub.deliver(event, bytes)
        queue.onEvent(event, mark)
      },
      onRestart(restart) {
        hub.fannedOutId = restart.earliestAvailableId - 1
        hub.tellListeners(controlFrame('state_resync_required', restart))
        for (const subscription of hub.subscribers) (subscription as RedisSubscription).restart(restart)
        queue.onRestart(restart)
      },
      onEnd: () => {
        this.#finish()
        queue.onEnd()
      },
      onFollowing: () => queue.flushSoon(),
      onRejection: (rejection) => hub.report(rejection),
      onConnected: () => this.#reportAvailable(),
      onDisconnected: (error) => this.#reportUnavailable(error),
    })
  }

  /** Names the stream that this node follows. A cursor of another epoch cannot be resumed. */
  get epoch(): string {
    return this.#log.epoch
  }

  /** The last id that this node has read. Another node may be ahead. */
  get lastEventId(): number {
    return this.#log.head
  }

  /** The oldest id that the stream retains, as far as this node knows. */
  get earliestAvailableId(): number {
    return this.#log.earliestAvailableId
  }

  /** The last event that the epoch has taken over from an earlier one, as after a failover. 0 if it has taken over none. */
  get inheritedId(): number {
    return this.#log.window.inheritedId
  }

  /** Subscribers on this node. */
  get subscriberCount(): number {
    return this.#hub.subscribers.size
  }

  /** No more events come: this node has read the end, whichever node recorded it. */
  get ended(): boolean {
    return this.#ended
  }

  get closed(): boolean {
    return this.#closed
  }

  /**
   * Appends an event to the stream. Calls are stored in their order, and each at most once.
   *
   * Resolves with the event, as JSON made it, once this node has it: whoever subscribes afterwards without a cursor does not
   * get it. Resolves with undefined where the bus has ended, and where the input cannot be an event, which includes data that
   * JSON cannot carry. The diagnostic `event_rejected` says why.
   *
   * Rejects with `BackendUnavailableError` (`code: 'backend_unavailable'`) when Redis has not confirmed the event within
   * `timeoutMs`, or when an answer was lost and the stream no longer shows whether it has the event. It rejects at once while
   * Redis is away and 10,000 others wait. The event may still be stored, so publish it again only where twice does no harm.
   *
   * The promise need not be awaited. It is never an unhandled rejection, and the diagnostic `backend_unavailable` says that
   * events are being lost.
   */
  publish(input: PublishInput<Events>): Promise<EventOf<Events> | undefined> {
    const published = this.#publish(input)
    // Also keeps a server alive that does not wait for it.
    published.catch((error) => this.#reportUnavailable(error))
    return published
  }

  /**
   * Registers a subscriber before it returns, like `EventBus.subscribe`. Without a cursor it gets the events above this node's
   * `lastEventId`. With one, its first frames come when the stream was asked where the cursor stands. It may be ahead of this
   * node, or come from another one.
   *
   * While Redis is away, replays wait and live subscribers stay. Events that the stream has dropped before a slow reader got
   * there are announced by `state_resync_required` in their place, and so is a stream that was deleted or replaced. Returns and
   * throws what `EventBus.subscribe` does.
   */
  subscribe(options: SubscribeOptions<EventOf<Events>> = {}): Subscription<Frame<Events>> {
    const checked = checkSubscribeOptions(options as SubscribeOptions, {
      ...this.#options,
      epoch: this.epoch,
    })
    const { signal } = checked
    const isOver = this.#closed || signal?.aborted === true
    if (!isOver && !this.#ended) this.#hub.checkLimit(this.#options.maxSubscribers)

    const subscription = new RedisSubscription(this.#hub, checked, this.#log, this.#retained)
    const cursor = startCursor(checked, this)
    if (cursor !== undefined) {
      const replay = this.#replay(subscription, cursor, checked)
      subscription.resume(cursor, replay)
      if (!isOver) void replay.place()
    }
    if (isOver || this.#ended) subscription.close({ drain: !isOver })
    return subscription as Subscription<Frame<Events>>
  }

  /**
   * Resolves when this node has read all that the stream had at the time of the call. `lastEventId` is then at least the id of
   * every event for which a `publish` had resolved, on any node. Rejects with `BackendUnavailableError` where Redis cannot be
   * asked.
   */
  async catchUp(): Promise<void> {
    try {
      await this.#log.catchUp()
    } catch (error) {
      throw new BackendUnavailableError('catchUp', this.#options.timeoutMs, error)
    }
  }

  /**
   * Ends the events, on every node: the end is recorded in the stream after what was published here before, and each node has
   * `ended` once it has read that far. `publish` returns undefined from now on. What is retained stays readable until `close()`.
   *
   * Rejects with `BackendUnavailableError` when Redis has not confirmed that within `timeoutMs`, and the bus goes on. A second
   * call does nothing.
   */
  end(): Promise<void> {
    this.#ending ??= this.#end().finally(() => {
      this.#ending = undefined
    })
    this.#ending.catch((error) => this.#reportUnavailable(error))
    return this.#ending
  }

  /**
   * Ends everything on this node, and nothing on others. What is queued may still be read; `drain: false` drops it. A replay
   * gives the events that this node has in memory, and announces those that it can no longer read.
   *
   * Resolves when everything that was published before is confirmed or rejected, an `end` and the states of projections as well,
   * and no connection is held any more.
   */
  close(options: CloseOptions = {}): Promise<void> {
    const drain = checkCloseOptions(options)
    if (drain && this.#closing) return this.#closing
    const hadEnded = drain && this.#ended
    this.#ended = this.#closed = true
    this.#hub.closeAll(drain)
    for (const listener of this.#hub.closeListeners) listener(hadEnded)
    this.#closing ??= this.#leave()
    return this.#closing
  }

  /** For `createProjection`. Rejects where Redis cannot be asked. */
  loadState(name: string): Promise<PlacedSnapshot | null> {
    return this.#log.stream.loadState(name)
  }

  /**
   * For `createProjection`. `close` waits for it. Rejects with `BackendUnavailableError` where Redis has not confirmed it within
   * `timeoutMs`, and with Redis's own error where it refuses.
   */
  saveState(name: string, snapshot: PlacedSnapshot): Promise<void> {
    const { timeoutMs } = this.#options
    const saving = new Promise<void>((resolve, reject) => {
      const fail = (error: unknown) =>
        reject(errorCodeOf(error) ? error : new BackendUnavailableError('saveState', timeoutMs, error))
      const stopTimer = after(timeoutMs, () => fail(undefined))
      this.#log.stream.saveState(name, snapshot, this.#log.window).finally(stopTimer).then(resolve, fail)
    })
    this.stayOpenFor(saving)
    return saving
  }

  /** For `createProjection`. `close` waits until a state is saved, but no longer than `timeoutMs` from now. */
  stayOpenFor(saving: Promise<void>): void {
    const over = new Promise<void>((resolve) => {
      saving.finally(after(this.#options.timeoutMs, resolve)).then(resolve, () => resolve())
    })
    // Without a value, which would hold those of all earlier ones.
    this.#saving = Promise.all([this.#saving, over]).then(() => {})
  }

  /** Figures of this node. `published` counts what was published here. */
  stats(): BusStats {
    const { lastEventId, earliestAvailableId } = this
    return {
      ...this.#hub.counts,
      published: this.#published,
      lastEventId,
      earliestAvailableId,
      ringEvents: lastEventId + 1 - earliestAvailableId,
      ringBytes: this.#log.ringBytes,
      subscribers: Array.from(this.#hub.subscribers, (subscriber) => subscriber.stats),
    }
  }

  /** `close({ drain: false })`. */
  async [asyncDispose](): Promise<void> {
    await this.close({ drain: false })
  }

  #replay(subscription: RedisSubscription, cursor: number, options: CheckedSubscribeOptions): RedisReplay {
    const announce = (resync: StateResyncRequired) => this.#hub.announce('resyncs', resync, options.label)
    return new RedisReplay(this.#log, subscription, options, cursor, announce)
  }

  async #publish(input: PublishInput<Events>): Promise<EventOf<Events> | undefined> {
    if (this.#isEnding) return undefined
    const draft = draftOf(input, true)
    // Getters and `toJSON` have run, and may have ended the bus.
    if (this.#isEnding) return undefined
    if (draft.id === undefined) return this.#hub.reject(draft)
    if (this.#log.head + this.#queue.size >= Number.MAX_SAFE_INTEGER) {
      return this.#hub.reject(rejection('ids_exhausted', draft.type))
    }
    const event = await this.#queue.publish(`{${envelopeJson(draft).slice(NO_ID.length)}`)
    if (event !== undefined) {
      this.#published++
      if (this.#log.isConnected) this.#reportAvailable()
    }
    return event as EventOf<Events> | undefined
  }

  /** Redis can be reached, and takes what is published. Reported once, after an outage. */
  #reportAvailable(): void {
    if (this.#isAvailable) return
    this.#isAvailable = true
    this.#hub.report({ type: 'backend_available' })
  }

  /** Redis cannot be reached, or something that was published is lost. Reported once for an outage. */
  #reportUnavailable(error: unknown): void {
    if (!this.#isAvailable) return
    this.#isAvailable = false
    this.#hub.report({ type: 'backend_unavailable', error })
  }

  /** `publish` takes no more events. */
  get #isEnding(): boolean {
    return this.#ended || this.#ending !== undefined
  }

  async #end(): Promise<void> {
    if (!this.#ended) await this.#queue.end()
  }

  /** This node has read the end of the stream. */
  #finish(): void {
    if (this.#ended) return
    this.#ended = true
    this.#hub.closeAll(true)
  }

  async #leave(): Promise<void> {
    await Promise.allSettled([this.#ending, this.#queue.idle()])
    let saved: unknown
    while (saved !== this.#saving) {
      saved = this.#saving
      await saved
      // A projection that was saving hands over its last state only now.
      await new Promise<void>(afterTurn)
    }
    this.#log.close()
  }
}
