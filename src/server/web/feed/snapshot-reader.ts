/*
 * Reads a bus for a client that needs the state before the events. A client without a cursor gets a snapshot first, and so
 * does one that has missed events, after the `state_resync_required` that says so.
 *
 * - *Asking*: the next snapshot was asked for, or will be when the client takes more. A subscription without events holds the
 *   client's place among the subscribers.
 * - *Joining*: the snapshot is there, and a subscription from its last event on. The first frame will show whether the bus
 *   still has every event after the snapshot. If not, another one is asked for.
 * - *Following*: the snapshot was handed out, if one was needed, and the events after it follow.
 * - *Failed*: `stream_error` is the last frame.
 */

import { isDurable, reserveSlot } from '../../../bus-internals/hub-of.ts'
import { SubscriptionReader } from '../../../bus-internals/subscription-reader.ts'
import type { BusLike, SubscribeOptions, Subscription } from '../../../core/api/bus-like.ts'
import { type BusEvent, controlFrame, type Frame, type StateResyncRequired } from '../../../core/api/event.ts'
import { lostEventData } from '../../../core/api/lost-event.ts'
import { snapshotTooOld } from '../../../extensions/snapshot/too-old.ts'
import type { AsyncContext } from '../../../util/async-context.ts'
import { createError, hasCode, invalidArgument } from '../../../util/errors.ts'
import type { Cursor } from '../../../wire/last-event-id/index.ts'
import {
  type Freshness,
  isProjection,
  requestSnapshot,
  type SerialisedSnapshot,
  type SnapshotOption,
} from '../snapshot-source.ts'

/** How often a snapshot is asked for again if it is too old. */
const MAX_REPEATS = 3

/** The error of each source whose snapshots are too old. Thousands of clients may have the same one, which is reported once. */
const tooOld = /* @__PURE__ */ new WeakMap<SnapshotOption, Error>()

export class SnapshotReader {
  /** There is always one, so that the bus counts the client. */
  subscription: Subscription
  readonly #bus: BusLike
  readonly #options: SubscribeOptions
  readonly #source: SnapshotOption
  readonly #context: AsyncContext
  readonly #onReady: () => void
  readonly #onError: (error: unknown) => void
  /** Of the next snapshot. It is `'current'` once a snapshot was too old, or the client may be past a recent one. */
  #freshness: Freshness
  /** Reads the events. Undefined while a snapshot is asked for. */
  #events: SubscriptionReader | undefined
  /** The snapshot that the events follow, until it is handed out and taken. */
  #snapshot: SerialisedSnapshot | undefined
  #isJoining = false
  /** The first frame after the snapshot. */
  #first: Frame | undefined
  #forgetRequest: (() => void) | undefined
  #isClosed = false
  #repeats = 0
  /** An event that cannot be sent. The next snapshot must have it. */
  #lost: Required<Cursor> | undefined
  #error: unknown
  /** The `stream_error`, until it is handed out. */
  #lastFrame: Frame | undefined

  /**
   * Subscribes as `options` say, and throws what `subscribe` throws. `onReady` is called as by `SubscriptionReader`, and perhaps
   * more often. `freshness` applies to the first snapshot. A snapshot function and later subscriptions run in `context`.
   * `onError` receives the reason why no snapshot can be sent.
   */
  constructor(
    bus: BusLike,
    options: SubscribeOptions,
    source: SnapshotOption,
    freshness: Freshness,
    context: AsyncContext,
    onReady: () => void,
    onError: (error: unknown) => void,
  ) {
    this.#bus = bus
    this.#options = options
    this.#source = source
    this.#freshness = freshness
    this.#context = context
    this.#onReady = onReady
    this.#onError = onError
    // A bus in memory never changes its epoch. On Redis, the projection may be that of another node.
    if (isProjection(source) && source.epoch !== bus.epoch && !isDurable(bus)) {
      throw invalidArgument('snapshot must be a projection of this bus')
    }
    if (options.lastEventId === undefined) this.subscription = reserveSlot(this.#bus, this.#options)
    else {
      this.subscription = bus.subscribe(options)
      this.#events = new SubscriptionReader(this.subscription, onReady)
    }
  }

  /** Whether the client needs a snapshot before it can use events. Until then, its cursor must stay where it is. */
  get needsSnapshot(): boolean {
    return this.#events === undefined || this.#isJoining
  }

  get hasEnded(): boolean {
    return this.#error ? !this.#lastFrame : this.#events?.hasEnded === true
  }

  get error(): unknown {
    return this.#error ?? this.#events?.error
  }

  /** The next frame if it is there. After a `snapshot` frame, `handOut` is to be called. */
  next(): Frame | undefined {
    if (this.#error) {
      const lastFrame = this.#lastFrame
      this.#lastFrame = undefined
      return lastFrame
    }
    if (!this.#events) {
      this.#request()
      return undefined
    }
    const frame = this.#first ?? this.#events.next()
    this.#first = undefined
    if (this.#isJoining) return this.#join(this.#snapshot as SerialisedSnapshot, frame)
    if (frame?.type !== 'state_resync_required') return frame
    const { data } = frame as StateResyncRequired
    if (data.reason === 'not_serialisable') this.#freshness = 'current'
    this.#pause()
    return resyncBeforeSnapshot(data)
  }

  /** The snapshot of the frame that came last, once. It is not kept, since it may be large. */
  handOut(): SerialisedSnapshot {
    const snapshot = this.#snapshot as SerialisedSnapshot
    this.#snapshot = undefined
    return snapshot
  }

  /** An event cannot be sent. Returns the frame that says so. A snapshot that has the event will follow. */
  replace(event: BusEvent): StateResyncRequired {
    const { epoch } = this.subscription
    this.#lost = { id: event.id, epoch }
    this.#freshness = 'current'
    this.#pause()
    return resyncBeforeSnapshot(lostEventData(event.id, epoch))
  }

  /** The stream ends with a `stream_error`. */
  fail(error: unknown): void {
    this.#error = error || createError('snapshot_failed', 'no reason was given')
    const isTooOld = hasCode(this.#error, 'snapshot_too_old')
    this.#lastFrame = controlFrame('stream_error', {
      error: 'the state cannot be sent',
      code: isTooOld ? 'snapshot_too_old' : 'snapshot_failed',
    })
    this.#onError(error)
    this.#onReady()
  }

  close(): void {
    this.#isClosed = true
    this.#forgetRequest?.()
    this.#snapshot = this.#first = undefined
    this.#events?.close()
    void this.subscription.return()
  }

  /** Drops the events, and holds the client's place among the subscribers until the next snapshot is there. */
  #pause(): void {
    this.#events?.close()
    this.#events = this.#snapshot = this.#first = undefined
    this.#isJoining = false
    this.subscription = reserveSlot(this.#bus, this.#options)
  }

  #request(): void {
    this.#forgetRequest ??= requestSnapshot(this.#bus, this.#source, {
      freshness: this.#freshness,
      context: this.#context,
      onSnapshot: (snapshot) => this.#onSnapshot(snapshot),
      onError: (error) => this.fail(error),
    })
    // The function is user code, and may have ended the stream.
    if (this.#isClosed) this.#forgetRequest()
  }

  #onSnapshot(snapshot: SerialisedSnapshot): void {
    const { lastEventId, epoch } = snapshot
    this.#forgetRequest = undefined
    this.#freshness = 'current'
    if (this.#lost?.epoch === epoch && lastEventId < this.#lost.id) {
      this.#repeat(snapshot)
      return
    }
    void this.subscription.return()
    this.subscription = this.#bus.subscribe({ ...this.#options, lastEventId, epoch })
    this.#events = new SubscriptionReader(this.subscription, this.#onReady)
    this.#snapshot = snapshot
    this.#isJoining = true
    this.#onReady()
  }

  /** Hands out the snapshot if `first` shows that no event is missing after it. */
  #join(snapshot: SerialisedSnapshot, first: Frame | undefined): Frame | undefined {
    // A failed replay says nothing about the snapshot's age, and ends the stream with its own error.
    if (!first && (!this.#events?.hasEnded || this.error)) return undefined
    // A bus that is closed replays nothing.
    if (first ? first.type === 'state_resync_required' : !this.#isLatest(snapshot)) {
      this.#pause()
      this.#repeat(snapshot)
      return undefined
    }
    this.#isJoining = false
    this.#first = first
    this.#repeats = 0
    tooOld.delete(this.#source)
    return snapshot.frame
  }

  #isLatest({ lastEventId, epoch }: SerialisedSnapshot): boolean {
    return lastEventId === this.#bus.lastEventId && epoch === this.#bus.epoch
  }

  /** Asks again for a snapshot that was too old, but not for ever. */
  #repeat({ lastEventId }: SerialisedSnapshot): void {
    if (this.#repeats++ < MAX_REPEATS) {
      this.#request()
      return
    }
    const error = tooOld.get(this.#source) ?? snapshotTooOld(this.#bus, lastEventId)
    tooOld.set(this.#source, error)
    this.fail(error)
  }
}

/** The state follows, so the client need not load it. */
function resyncBeforeSnapshot(data: StateResyncRequired['data']): StateResyncRequired {
  return controlFrame('state_resync_required', { ...data, snapshot: true })
}
