/**
 * The bus, shared by several processes. Its log is a Redis Stream, which every node follows.
 *
 * Subscriptions, frames, caps, warnings and evictions are those of `EventBus`. A cursor is compared with the stream itself, so it
 * means the same on every node.
 */

import { BusCore } from '../core/bus-core.ts'
import { attachHooks } from '../core/bus-hooks.ts'
import type { CloseOptions, SubscribeOptions, Subscription } from '../core/bus-like.ts'
import type { BusStats } from '../core/diagnostics.ts'
import { draftOf, rejection } from '../core/draft.ts'
import { envelopeJson } from '../core/encoding-cache.ts'
import {
  type AnyEvents,
  controlFrame,
  type EventMap,
  type EventOf,
  type Frame,
  type PublishInput,
  type StateResyncRequired,
} from '../core/event.ts'
import { type CheckedSubscribeOptions, checkCloseOptions, checkSubscribeOptions } from '../core/options.ts'
import { resyncFor, startCursor } from '../core/replay.ts'
import type { PlacedSnapshot, RemoteStateKeeper } from '../core/snapshot.ts'
import type { RetainedEvents } from '../core/subscription.ts'
import { afterTurn } from '../util/after-turn.ts'
import { asyncDispose } from '../util/dispose.ts'
import { runSoon } from '../util/run-soon.ts'
import { after } from '../util/timer.ts'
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
  readonly #core: BusCore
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
      if (resync) runSoon(() => this.#core.announce('resyncs', resync, options.label))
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
    const core = new BusCore(options, log.window.ring)
    core.isDurable = true
    attachHooks(this, core)
    const queue = new PublishQueue(log, options.timeoutMs)
    this.#options = options
    this.#core = core
    this.#log = log
    this.#queue = queue
    log.listen({
      onEvent(event, bytes, mark) {
        core.deliver(event, bytes)
        queue.onEvent(event, mark)
      },
      onRestart(restart) {
        core.fannedOutId = restart.earliestAvailableId - 1
        core.tellListeners(controlFrame('state_resync_required', restart))
        for (const subscription of core.subscribers) (subscription as RedisSubscription).restart(restart)
        queue.onRestart(restart)
      },
      onEnd: () => {
        this.#finish()
        queue.onEnd()
      },
      onFollowing: () => queue.flushSoon(),
      onRejection: (rejection) => core.report(rejection),
      onConnected: () => this.#reportAvailable(),
      onDisconnected: (error) => this.#reportUnavailable(error),
    })
  }

  /** Names the stream that this node follows. A cursor of another epoch cannot be resumed. */
  get epoch(): string {
    return this.#log.epoch
  }

  /** The last ID that this node has read. Another node may be ahead. */
  get lastEventId(): number {
    return this.#log.head
  }

  /** The oldest ID that the stream retains, as far as this node knows. */
  get earliestAvailableId(): number {
    return this.#log.earliestAvailableId
  }

  /** The last event ID inherited from an earlier epoch, for example after a failover, or 0. */
  get inheritedId(): number {
    return this.#log.window.inheritedId
  }

  /** Subscribers on this node. */
  get subscriberCount(): number {
    return this.#core.subscribers.size
  }

  /** Whether this node has read the end of the stream, as recorded by any node. */
  get ended(): boolean {
    return this.#ended
  }

  get closed(): boolean {
    return this.#closed
  }

  /**
   * Appends an event to the stream. Events are stored in call order, at most once each.
   *
   * Resolves with the event, after a JSON round trip, once this node has received it; later subscribers without a
   * cursor do not receive it. Resolves with undefined if the bus has ended or the input is invalid, including data that
   * is not JSON-serializable. The `event_rejected` diagnostic gives the reason.
   *
   * Rejects with `BackendUnavailableError` (`code: 'backend_unavailable'`) if Redis does not confirm within
   * `timeoutMs`, or if a reply was lost and the outcome can no longer be determined. Rejects immediately if Redis is
   * unavailable and 10,000 publishes are pending. The event may still be stored, so retry only if duplicates are
   * harmless.
   *
   * Awaiting is optional. The promise never causes an unhandled rejection, and the `backend_unavailable` diagnostic
   * reports that events are being lost.
   */
  publish(input: PublishInput<Events>): Promise<EventOf<Events> | undefined> {
    const published = this.#publish(input)
    // Also keeps a server alive that does not wait for it.
    published.catch((error) => this.#reportUnavailable(error))
    return published
  }

  /**
   * Registers a subscriber synchronously. Without a cursor, it receives the events after this node's `lastEventId`.
   * With one, delivery starts after the cursor is checked against Redis, so it may come from another node or be ahead
   * of this one.
   *
   * While Redis is unavailable, replays wait and live subscriptions stay open. `state_resync_required` reports events
   * trimmed before a slow reader reached them, and a deleted or replaced stream. Returns and throws like
   * `EventBus.subscribe`.
   */
  subscribe(options: SubscribeOptions<EventOf<Events>> = {}): Subscription<Frame<Events>> {
    const checked = checkSubscribeOptions(options as SubscribeOptions, {
      ...this.#options,
      epoch: this.epoch,
    })
    const { signal } = checked
    const isOver = this.#closed || signal?.aborted === true
    if (!isOver && !this.#ended) this.#core.checkLimit()

    const subscription = new RedisSubscription(this.#core, checked, this.#log, this.#retained)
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
   * Resolves when this node has read every event stored before the call. `lastEventId` then covers every `publish` that
   * had resolved on any node. Rejects with `BackendUnavailableError` if Redis is unavailable.
   */
  async catchUp(): Promise<void> {
    try {
      await this.#log.catchUp()
    } catch (error) {
      throw new BackendUnavailableError('catchUp', this.#options.timeoutMs, error)
    }
  }

  /**
   * Ends the bus on every node. The end is recorded after this node's earlier publishes, and each node sets `ended`
   * when it reads that far. Later publishes return undefined. Retained events stay readable until `close()`.
   *
   * If Redis does not confirm within `timeoutMs`, rejects with `BackendUnavailableError` and the bus stays open.
   * Idempotent.
   */
  end(): Promise<void> {
    this.#ending ??= this.#end().finally(() => {
      this.#ending = undefined
    })
    this.#ending.catch((error) => this.#reportUnavailable(error))
    return this.#ending
  }

  /**
   * Closes the bus on this node only. Queued frames stay readable unless `drain` is false. Replays in progress deliver
   * the events in memory and report the rest as a gap.
   *
   * Resolves when pending publishes, `end` and projection saves have settled and the connections are released.
   */
  close(options: CloseOptions = {}): Promise<void> {
    const drain = checkCloseOptions(options)
    if (drain && this.#closing) return this.#closing
    const hadEnded = drain && this.#ended
    this.#ended = this.#closed = true
    this.#core.closeAll(drain)
    this.#core.notifyClosed(hadEnded)
    this.#closing ??= this.#leave()
    return this.#closing
  }

  /** For `createProjection`. Rejects if Redis is unavailable. */
  loadState(name: string): Promise<PlacedSnapshot | null> {
    return this.#log.stream.loadState(name)
  }

  /**
   * For `createProjection`. `close` waits for it. Rejects with `BackendUnavailableError` if Redis has not confirmed it within
   * `timeoutMs`, and with Redis's own error if it refuses.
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

  /** Statistics for this node. `published` counts local publishes only. */
  stats(): BusStats {
    const { lastEventId, earliestAvailableId } = this
    return {
      ...this.#core.counts,
      published: this.#published,
      lastEventId,
      earliestAvailableId,
      ringEvents: lastEventId + 1 - earliestAvailableId,
      ringBytes: this.#log.ringBytes,
      subscribers: Array.from(this.#core.subscribers, (subscriber) => subscriber.stats),
    }
  }

  /** `close({ drain: false })`. */
  async [asyncDispose](): Promise<void> {
    await this.close({ drain: false })
  }

  #replay(subscription: RedisSubscription, cursor: number, options: CheckedSubscribeOptions): RedisReplay {
    const announce = (resync: StateResyncRequired) => this.#core.announce('resyncs', resync, options.label)
    return new RedisReplay(this.#log, subscription, options, cursor, announce)
  }

  async #publish(input: PublishInput<Events>): Promise<EventOf<Events> | undefined> {
    if (this.#isEnding) return undefined
    const draft = draftOf(input, true)
    // Getters and `toJSON` have run, and may have ended the bus.
    if (this.#isEnding) return undefined
    if (draft.id === undefined) return this.#core.reject(draft)
    if (this.#log.head + this.#queue.size >= Number.MAX_SAFE_INTEGER) {
      return this.#core.reject(rejection('ids_exhausted', draft.type))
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
    this.#core.report({ type: 'backend_available' })
  }

  /** Redis cannot be reached, or something that was published is lost. Reported once for an outage. */
  #reportUnavailable(error: unknown): void {
    if (!this.#isAvailable) return
    this.#isAvailable = false
    this.#core.report({ type: 'backend_unavailable', error })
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
    this.#core.closeAll(true)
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
