/*
 * One subscriber of any bus. It has one rule: read the replay, then the backlog, and then replay what was left in the store.
 *
 * Events are left in the store while the reader is *behind*: its backlog was full, or the memory budget has released it. So resuming,
 * catching up and that release are the same operation, except that only resuming ends with `replay_complete`.
 *
 * It closes only through `close`, which frees its slot and its abort listener. What it had by then can still be read, unless that is
 * discarded. Filters and diagnostics are user code, and may publish, read or close at any call.
 */

import type { AsyncContext } from '../../util/async-context.ts'
import { callSafely } from '../../util/call-safely.ts'
import { checkVerdict } from '../../util/check.ts'
import { asyncDispose } from '../../util/dispose.ts'
import { markOpaque } from '../../util/mark-opaque.ts'
import { onAbort } from '../../util/on-abort.ts'
import type { CloseOptions, FrameBatches, Subscription } from '../api/bus-like.ts'
import type { Diagnostic, SubscriberStats } from '../api/diagnostics.ts'
import {
  type BacklogFigures,
  type BusEvent,
  type ClientEvicted,
  type ControlFrame,
  controlFrame,
  type EphemeralEvent,
  type Frame,
  type StateResyncRequired,
} from '../api/event.ts'
import type { Filter } from '../api/filter-index.ts'
import { type CheckedSubscribeOptions, checkCloseOptions } from '../api/options.ts'
import { resyncFor } from '../api/resuming.ts'
import type { Replay, ReplayReader } from '../retention/replay.ts'
import type { Store } from '../retention/store.ts'
import { Backlog } from './backlog.ts'
import type { BusMemory } from './bus-memory.ts'
import { HUB } from './hub-key.ts'
import { type Feed, MAX_BATCH, NOTHING, Reads, type Result } from './reads.ts'
import { MAX_RUN_EVENTS, type SharedRun } from './shared-run.ts'

/** The hub, as far as a reader needs it. */
export interface ReaderHub {
  readonly store: Store
  readonly memory: BusMemory
  /** The last event that was offered to every subscriber that it concerns. */
  readonly fannedOutId: number
  /** The bus was closed with `drain: false`, which also applies to the readers that had closed before. */
  readonly isDiscarded: boolean
  remove(reader: Reader): void
  report(diagnostic: Diagnostic): void
  announce(
    count: 'evicted' | 'warned' | 'resyncs',
    frame: ControlFrame,
    label?: string,
    isHandled?: boolean,
  ): void
}

/** Why the reader fell behind, and how full its backlog was. A release by the memory budget counts as an overflow of bytes. */
type Overflow = Omit<ClientEvicted['data'], 'droppedAfter'>

/** A replay, with the overflow that it makes up for unless it resumes. */
interface Reading {
  readonly replay: Replay
  readonly overflow?: Overflow
}

/** A subscriber is warned when its backlog reaches this share of a limit. */
const WARNING_LEVEL = 0.75
/** It can be warned again once its backlog is down to this share. */
const CALM_LEVEL = 0.375

export class Reader implements Subscription<Frame>, Feed<Frame>, ReplayReader {
  lastDeliveredId: number
  epoch: string
  evicted = false
  readonly #hub: ReaderHub
  readonly #options: CheckedSubscribeOptions
  readonly #forgetSignal: (() => void) | undefined
  readonly #reads = new Reads<Frame>(this)
  /** What is read, in this order. */
  #reading: Reading | undefined
  readonly #backlog = new Backlog()
  #nextReading: Reading | undefined
  /** Set while the backlog is a view of it. The reader is then offered none of its events. */
  #run: SharedRun | undefined
  #place = 0
  /** Set while it is behind. */
  #overflow: Overflow | undefined
  /** The event that did not fit. The filter has passed it, and must not be called with it again. */
  #refused: BusEvent | undefined
  /** The last live event that was queued, handed over, filtered or left to a replay. `Infinity` while it is held. */
  #judgedId: number
  /** The last live event that was queued or handed over. */
  #queuedId = 0
  /** The epoch of the live events, whereas `epoch` is that of the delivered ones. */
  #liveEpoch: string
  /** Once it is closed: the last event that it may still get. */
  #lastId = Infinity
  #closed = false
  #hasRead = false
  /** The next event that reaches the warning level brings a warning. */
  #isArmed = true
  /** With fewer events than this queued, one more reaches no level. */
  readonly #uneventfulSize: number

  /** Live from the next event of the store. The hub must add it. */
  constructor(hub: ReaderHub, options: CheckedSubscribeOptions) {
    markOpaque(this)
    this.#hub = hub
    this.#options = options
    this.#uneventfulSize = options.maxSize * WARNING_LEVEL - 1
    this.#judgedId = this.lastDeliveredId = hub.store.lastEventId
    this.#liveEpoch = hub.store.epoch
    this.epoch = options.epoch
    const { signal } = options
    // The hub closes a reader whose signal has aborted already.
    if (signal && !signal.aborted) this.#forgetSignal = onAbort(signal, () => this.close({ drain: false }))
  }

  /**
   * The event that is `at` places behind the next frame, if it may be skipped. Static, like `skip`, since users add helpers of
   * such names to their subscriptions.
   */
  static peek(subscription: Subscription, at: number): BusEvent | undefined {
    const frame = Reader.#maySkip(subscription) ? subscription.#backlog.at(at) : undefined
    return frame?.id === undefined ? undefined : (frame as BusEvent)
  }

  /** Removes the next frames if they are exactly these events, of which there is at least one. */
  static skip(subscription: Subscription, events: readonly BusEvent[]): boolean {
    if (!Reader.#maySkip(subscription) || !subscription.#backlog.skip(events)) return false
    subscription.lastDeliveredId = events.at(-1)?.id as number
    return true
  }

  /** A wrapper's `tryNext` may change or drop frames, so it has to see each one. */
  static #maySkip(subscription: Subscription): subscription is Reader {
    const isOwn = #backlog in subscription && subscription.tryNext === Reader.prototype.tryNext
    return isOwn && !subscription.#closed && !subscription.#reading
  }

  /** A wrapper hides the hub of its bus, but returns its subscriptions. */
  get [HUB](): ReaderHub {
    return this.#hub
  }

  get checkedOptions(): CheckedSubscribeOptions {
    return this.#options
  }

  get closed(): boolean {
    return this.#closed
  }

  get queued(): number {
    return this.#backlog.size
  }

  get queuedBytes(): number {
    return this.#backlog.bytes
  }

  get isBehind(): boolean {
    return this.#overflow !== undefined
  }

  get isReplaying(): boolean {
    return this.#reading?.replay.done === false
  }

  get position(): number {
    const backlog = this.#backlog
    const nextId = backlog.find(({ id }) => id !== undefined)?.id
    const afterReplay =
      nextId === undefined ? (this.#nextReading?.replay.position ?? this.#reachedId) : nextId - 1
    const position = this.isReplaying ? (this.#reading as Reading).replay.position : afterReplay
    // It stays before a gap until that is read. Otherwise a reader that resumes from here would never hear of it.
    return Math.min(position, this.#unreadGap?.data.lastDeliveredId ?? Infinity)
  }

  get stats(): SubscriberStats {
    const { label, maxSize } = this.#options
    return {
      queued: this.queued,
      queuedBytes: this.queuedBytes,
      maxQueued: maxSize,
      lastDeliveredId: this.lastDeliveredId,
      replaying: this.isReplaying,
      ...(label !== undefined && { label }),
    }
  }

  // Reading.

  next(): Promise<Result<Frame>> {
    this.#hasRead = true
    try {
      const value = this.#isPlain() ? this.#takeEvent() : this.#reads.tryTake()
      if (value !== NOTHING) return Promise.resolve({ value, done: false })
      this.#leaveRun()
      return this.#reads.next()
    } catch (error) {
      return Promise.reject(error)
    }
  }

  tryNext(): Frame | undefined {
    this.#hasRead = true
    const value = this.#isPlain() ? this.#takeEvent() : this.#reads.tryTake()
    return value === NOTHING ? undefined : value
  }

  receive(resolve: (result: Result<Frame>) => void, reject: (error: unknown) => void): void {
    this.#hasRead = true
    this.#leaveRun()
    this.#reads.add(false, resolve, reject)
  }

  nextBatch(): Promise<Result<Frame[]>> {
    this.#hasRead = true
    this.#leaveRun()
    // One that is behind opens its replay with this batch, which keeps those events while the batch is handled.
    if (!this.#isPlain() || this.isBehind || this.queued > MAX_BATCH) return this.#reads.nextBatch()
    const value = this.#backlog.takeAll()
    this.lastDeliveredId = value.at(-1)?.id as number
    return Promise.resolve({ value, done: false })
  }

  batches(): FrameBatches {
    const batches: FrameBatches = {
      next: () => this.nextBatch(),
      return: (value?: unknown) => this.return(value) as Promise<never>,
      throw: (error?: unknown) => this.throw(error) as Promise<never>,
      [Symbol.asyncIterator]: () => this[Symbol.asyncIterator]() && batches,
      [asyncDispose]: () => this[asyncDispose](),
    }
    return batches
  }

  [Symbol.asyncIterator](): this {
    // `Readable.from` and `ReadableStream.from` take the iterator at once, but read it later.
    this.#hasRead = true
    return this
  }

  /** The rule, for `Reads`. */
  takeForRead(): Frame | typeof NOTHING {
    // A closed reader hears of no abort any more, and of no `close({ drain: false })` of its bus.
    const isAbandoned = this.#closed && (this.#options.signal?.aborted || this.#hub.isDiscarded)
    if (isAbandoned) this.#discard()
    for (;;) {
      const reading = this.#reading
      if (!reading && this.#backlog.isEmpty) {
        if (this.#catchUp()) continue
        return NOTHING
      }
      const frame = reading ? this.#takeReplayed(reading) : this.#backlog.shift()
      if (frame?.id !== undefined) this.lastDeliveredId = frame.id
      else if (frame && isGap(frame)) this.epoch = frame.data.epoch
      if (frame) return frame
      // The replay waits for its store.
      if (this.#reading === reading) return NOTHING
    }
  }

  isOver(): boolean {
    return this.#closed && !this.#reading
  }

  /** The backlog has only events, and comes next: the usual case, without which a delivery takes 1.1 times as long, and 1.6 in a batch. */
  #isPlain(): boolean {
    const backlog = this.#backlog
    return (
      backlog.size > 0 && !backlog.hasControlFrames && !this.#reading && !this.#closed && this.#reads.isIdle
    )
  }

  #takeEvent(): Frame {
    const event = this.#backlog.shift()
    this.lastDeliveredId = event.id as number
    return event
  }

  #takeReplayed(reading: Reading): Frame | undefined {
    const { replay, overflow } = reading
    const frame = replay.next()
    // The filter has closed this reader.
    if (reading !== this.#reading) return undefined
    if (frame && this.#isFatal(frame)) {
      replay.position = frame.data.lastDeliveredId as number
      // What is queued lies beyond the gap.
      this.#discard()
      this.#evict(replay.position, overflow as Overflow)
      return undefined
    }
    if (replay.done) this.#reading = undefined
    if (replay.done && !this.isBehind && !this.#nextReading) this.#refused = undefined
    return overflow && frame?.type === 'replay_complete' ? undefined : frame
  }

  // Live events.

  /** Called by the hub with each event that may concern this subscriber. */
  offer(event: BusEvent, bytes: number): void {
    this.#leaveRun()
    // It may have closed, or fallen behind, since the hub began to fan this event out.
    if (event.id <= this.#judgedId || this.#closed) return
    if (this.#overflow) {
      this.#evictIfPassed()
      return
    }
    const { filter } = this.#options
    if (filter && filter.onFound !== true) {
      const passed = this.passes(event, filter.onFound)
      if (this.#closed || this.#overflow) return
      if (!passed) {
        this.#judgedId = event.id
        return
      }
    }
    // The usual case, kept short enough for the compiler to inline it into the fan-out: a sixth of a delivery.
    if (this.#isArmed && bytes === 0 && this.#backlog.size < this.#uneventfulSize) this.#add(event, 0)
    else this.#addWithinLimits(event, bytes)
  }

  /** Like `offer`, in a crowd. It joins the run if it would only queue that event and the next ones. */
  offerShared(event: BusEvent, run: SharedRun, place: number): void {
    this.#leaveRun()
    const isLive = event.id > this.#judgedId && !this.#closed && !this.#overflow && !this.#reading
    const takesAll = !this.#options.filter && this.#isArmed && MAX_RUN_EVENTS <= this.#uneventfulSize
    if (isLive && takesAll && this.#backlog.isEmpty && !this.#reads.isWaiting && run.events.length > 0) {
      this.#run = run
      this.#place = place
      run.join(place)
      this.#backlog.share(run.events)
    } else this.offer(event, 0)
  }

  #leaveRun(): void {
    const run = this.#run
    if (!run) return
    this.#judgedId = this.#queuedId = this.#reachedId
    this.#run = undefined
    this.#backlog.unshare()
    run.leave(this.#place)
  }

  offerEphemeral(event: EphemeralEvent): void {
    const { filter, onEphemeral } = this.#options
    if (!onEphemeral || this.#closed || this.isBehind || this.#level() >= WARNING_LEVEL) return
    if ((filter && !this.passes(event as unknown as BusEvent)) || this.#closed) return
    callSafely(
      () => onEphemeral(event),
      (error) => this.#hub.report({ type: 'callback_error', error }),
    )
  }

  /** Asks the user's filter, of which there must be one. One that throws or returns a promise is reported and counts as false. */
  passes(event: BusEvent, filter = this.#options.filter): boolean {
    if (event === this.#refused) return true
    try {
      const verdict: unknown = (this.#options.filterContext as AsyncContext)(filter as Filter, event)
      return typeof verdict === 'boolean' ? verdict : checkVerdict(verdict)
    } catch (error) {
      this.#hub.report({ type: 'callback_error', error })
      return false
    }
  }

  /** Whether it is live, and would queue this much more without a warning. */
  hasRoomFor(events: number, bytes: number): boolean {
    return this.#level(events, bytes) < WARNING_LEVEL && !this.isReplaying && !this.#closed
  }

  /** The store continues after a gap, or in another epoch. That is announced after the backlog. */
  restart(gap: StateResyncRequired): void {
    // A replay that has yet to begin announces what is gone by itself.
    if (this.isBehind) return
    this.#leaveRun()
    this.#liveEpoch = gap.data.epoch
    if (this.#reading?.replay.hasBegun === false && this.queued === 0) {
      this.hold()
      return
    }
    this.#judgedId = this.#queuedId = gap.data.earliestAvailableId - 1
    this.#addControlFrame(gap)
    this.#hub.announce('resyncs', gap, this.#options.label)
  }

  #add(event: BusEvent, bytes: number): void {
    this.#judgedId = this.#queuedId = event.id
    if (this.#reads.isWaiting && !this.#reading && this.#backlog.isEmpty) {
      this.lastDeliveredId = event.id
      this.#reads.handOver(event)
    } else this.#backlog.addEvent(event, bytes)
  }

  #addWithinLimits(event: BusEvent, bytes: number): void {
    const { maxSize, maxBytes, warnings, label } = this.#options
    if (this.queued >= maxSize || (this.queued > 0 && this.queuedBytes + bytes > maxBytes)) {
      this.#refuse(event)
      return
    }
    const mayArm = this.#isArmed || this.#level() <= CALM_LEVEL
    this.#add(event, bytes)
    if (!mayArm) return
    const isHigh = this.#level() >= WARNING_LEVEL
    if (isHigh && this.#isArmed && warnings) {
      const warning = controlFrame('slow_client_warning', { lastEventId: event.id, ...this.#figures })
      this.#addControlFrame(warning)
      this.#hub.announce('warned', warning, label)
    }
    // An event that fills the queue by itself does not arm it again: its reader is not slow.
    this.#isArmed = !isHigh
  }

  #addControlFrame(frame: Frame): void {
    this.#backlog.addControlFrame(frame)
    this.#reads.serve()
  }

  /** The backlog is full. Without a chosen policy, only a subscriber that has never read is evicted for that. */
  #refuse(event: BusEvent): void {
    const { onEvicted, maxSize } = this.#options
    const overflow = {
      reason: this.queued < maxSize ? 'queue_bytes_overflow' : 'queue_overflow',
      ...this.#figures,
    } as const
    if (onEvicted ? onEvicted === 'end' : !this.#hasRead) this.#evict(this.#queuedId, overflow)
    else {
      // The store need not have the events that an index kept away.
      this.#judgedId = event.id - 1
      this.#overflow = overflow
      this.#refused = event
      this.#evictIfPassed()
    }
  }

  // Replays.

  /** Puts a replay from `cursor` in front of the live events. */
  resume(cursor: number, hasNoCursor: boolean): Replay {
    const replay = this.#hub.store.open(this, cursor, hasNoCursor)
    this.#reading = { replay }
    this.lastDeliveredId = this.#queuedId = cursor
    return replay
  }

  hold(): void {
    this.#judgedId = Infinity
  }

  get isHeld(): boolean {
    return this.#judgedId === Infinity
  }

  place(cursor: number, head: number): void {
    this.lastDeliveredId = cursor
    if (!this.isHeld) return
    this.#queuedId = cursor
    this.#judgedId = head
  }

  wake(): void {
    this.#reads.serve()
  }

  announceGap(gap: StateResyncRequired): void {
    if (!this.#isFatal(gap)) this.#hub.announce('resyncs', gap, this.#options.label)
  }

  /** Goes on with what was left in the store. Returns whether there is something to read now. */
  #catchUp(): boolean {
    if (this.#overflow && this.#judgedId < this.#lastId) this.#openMissed()
    const next = this.#nextReading
    if (!next) return !this.#backlog.isEmpty
    this.#reading = next
    this.#nextReading = undefined
    if (next.replay.resync) this.announceGap(next.replay.resync)
    return true
  }

  /** Opens the replay that follows the backlog, and is live again after it. Without `'resume'`, a gap evicts instead. */
  #openMissed(): void {
    const { store } = this.#hub
    store.settle()
    const overflow = this.#overflow
    const cursor = this.#judgedId
    if (!overflow || cursor >= this.#lastId) return
    if (this.#options.onEvicted !== 'resume' && this.#isPassed) {
      this.#evict(cursor, overflow)
      return
    }
    const replay = store.open(this, cursor, false)
    replay.begin(cursor, resyncFor(cursor, this.#liveEpoch, store), this.#lastId)
    this.#nextReading = { replay, overflow }
    this.#overflow = undefined
    this.#liveEpoch = store.epoch
    this.#judgedId = Math.min(store.lastEventId, this.#lastId)
  }

  /** Whether this is a gap in a catch-up without a chosen policy, which never reads beyond one. */
  #isFatal(frame: Frame): frame is StateResyncRequired {
    const endsAtGap = this.#reading?.overflow !== undefined && !this.#options.onEvicted
    return endsAtGap && isGap(frame) && frame.data.reason === 'ring_evicted'
  }

  // The memory budget.

  get hasUnread(): boolean {
    return this.queued > 0 || this.replays.length > 0
  }

  get replays(): Replay[] {
    return [this.#reading, this.#nextReading].flatMap((one) =>
      one?.replay.done === false ? [one.replay] : [],
    )
  }

  visitBacklog(visit: (event: BusEvent) => boolean): void {
    const { maxSize, maxBytes } = this.#options
    // A chosen byte limit, or no limit at all, is kept. The events on both sides of a gap cannot be read again in one replay.
    if (maxBytes < Infinity || maxSize === Infinity || this.#unreadGap) return
    this.#backlog.find((frame) => frame.id !== undefined && !visit(frame as BusEvent))
  }

  releaseBacklog(): void {
    this.#leaveRun()
    const overflow: Overflow = { reason: 'queue_bytes_overflow', ...this.#figures }
    const frames = this.#backlog.takeAll()
    const first = frames.findIndex(({ id }) => id !== undefined)
    for (const frame of frames.slice(0, first)) this.#backlog.addControlFrame(frame)
    const droppedAfter = (frames[first]?.id as number) - 1
    this.#nextReading?.replay.close()
    this.#nextReading = undefined
    this.#judgedId = this.#queuedId = droppedAfter
    // An evicted reader must not try to catch up, which would evict it again.
    this.#overflow = this.evicted ? undefined : overflow
    if (this.evicted)
      this.#backlog.addControlFrame(controlFrame('client_evicted', { ...overflow, droppedAfter }))
  }

  // Closing.

  close(options: CloseOptions = {}): void {
    const drain = checkCloseOptions(options)
    this.#leaveRun()
    if (!drain) this.#discard()
    else if (!this.#closed) {
      // Opened now, since a bus that closes clears its ring.
      if (this.#overflow && !this.evicted) this.#openMissed()
      this.#lastId = this.#judgedId = this.#reachedId
    }
    this.#closed = true
    this.#hub.remove(this)
    this.#forgetSignal?.()
    this.#reads.serve()
    if (this.hasUnread) this.#hub.memory.addClosed(this)
  }

  async return(value?: unknown): Promise<Result<Frame>> {
    this.close({ drain: false })
    return { value: value as undefined, done: true }
  }

  throw(error?: unknown): Promise<Result<Frame>> {
    this.close({ drain: false })
    return Promise.reject(error)
  }

  async [asyncDispose](): Promise<void> {
    this.close({ drain: false })
  }

  evict(): void {
    if (!this.evicted)
      this.#evict(this.position, this.#overflow ?? { reason: 'queue_overflow', ...this.#figures })
  }

  /** Does not wait for the next read, since a reader that has gone would keep its slot for ever. */
  #evictIfPassed(): void {
    if (this.#options.onEvicted || !this.#isPassed) return
    // A reader that hangs would keep alive the ring as it was.
    if (this.#reading?.overflow) this.#reading.replay.release()
    this.#evict(this.#judgedId, this.#overflow as Overflow)
  }

  #evict(droppedAfter: number, { reason, ...figures }: Overflow): void {
    const eviction = controlFrame('client_evicted', { reason, droppedAfter, ...figures })
    const { label, handlesEviction } = this.#options
    const wasEvicted = this.evicted
    this.evicted = true
    this.#leaveRun()
    this.#backlog.addControlFrame(eviction)
    this.#lastId = Math.min(this.#lastId, this.#judgedId)
    this.close()
    if (!wasEvicted) this.#hub.announce('evicted', eviction, label, handlesEviction)
  }

  /** Drops all that is unread, and stays where it has got to. */
  #discard(): void {
    const { replays } = this
    this.#lastId = this.#judgedId = this.position
    this.#closed = true
    this.#reading = this.#nextReading = this.#refused = undefined
    this.#backlog.clear()
    this.#reads.discardFailure()
    for (const replay of replays) replay.close()
  }

  get #isPassed(): boolean {
    return this.#judgedId + 1 < this.#hub.store.earliestAvailableId
  }

  /** The last event that was judged here, or that an index kept away, which is as good as filtered. */
  get #reachedId(): number {
    if (this.#run) return this.#run.events.at(-1)?.id as number
    return this.#closed || this.isBehind ? this.#judgedId : Math.max(this.#judgedId, this.#hub.fannedOutId)
  }

  get #unreadGap(): StateResyncRequired | undefined {
    return this.#backlog.hasControlFrames ? (this.#backlog.find(isGap) as StateResyncRequired) : undefined
  }

  /** The backlog as a share of its limit, by count or by bytes, whichever is higher. */
  #level(moreEvents = 0, moreBytes = 0): number {
    const { maxSize, maxBytes } = this.#options
    return Math.max((this.queued + moreEvents) / maxSize, (this.queuedBytes + moreBytes) / maxBytes)
  }

  get #figures(): BacklogFigures {
    const { maxSize, maxBytes } = this.#options
    return {
      queueSize: this.queued,
      maxQueued: maxSize,
      ...(maxBytes < Infinity && { queuedBytes: this.queuedBytes, maxQueuedBytes: maxBytes }),
    }
  }
}

function isGap(frame: Frame): frame is StateResyncRequired {
  return frame.type === 'state_resync_required'
}
