/*
 * What a subscriber of a shared log reads before its live events. Events come from memory where possible, and otherwise from
 * the log, page by page as the subscriber reads. Those that the log has trimmed by then are announced as lost.
 *
 * A replay starts with `begin`, or with `place`, which first checks the subscriber's cursor against the log. Reads wait while a
 * request is in flight.
 */

import type { BusEvent, Frame } from '../../../core/api/event.ts'
import { type RetainedRange, resyncFor } from '../../../core/api/resuming.ts'
import { Replay, type ReplayReader } from '../../../core/retention/replay.ts'
import type { RingSpan } from '../../../core/retention/ring.ts'
import { onAbort } from '../../../util/on-abort.ts'
import type { WindowView } from './event-window.ts'
import { PageLease } from './page-cache.ts'
import type { LogTail } from './tail.ts'

const NO_EVENTS = {} as WindowView

export class LogReplay extends Replay {
  readonly #tail: LogTail
  /** The events in memory. The replay ends with the last of them. */
  #view: WindowView
  /** It has begun without asking the log, which another process may have trimmed. */
  #isUnchecked = false
  /** The bus was closed when events were about to expire, and can no longer find out which. */
  #isRestExpired = false
  /** Consecutive events from the log, shared with other replays. */
  readonly #page = new PageLease()
  #isWaiting = false
  #forgetSignal = () => {}
  /** Cancels the request in flight. */
  #pending: AbortController | undefined
  /** A fatal error of the driver, which the next read rejects with. */
  #error: unknown

  constructor(tail: LogTail, reader: ReplayReader, cursor: number, hasNoCursor: boolean) {
    super(reader, cursor, hasNoCursor)
    this.#tail = tail
    this.#view = tail.window.view()
  }

  /** Begins at the subscriber's cursor, as soon as the log can be asked. Until then, live events are queued behind it. */
  async place(): Promise<void> {
    const tail = this.#tail
    const { epoch: startEpoch, head: startHead, freshness } = tail
    const isStale = freshness === 'stale'
    // The events of a stale bus belong in the replay.
    if (isStale || (this.reader.checkedOptions.lastEventId ?? 0) > startHead) this.reader.intake.hold()
    // An ended log no longer grows, so a replay that has no event to serve needs no request.
    this.#isUnchecked =
      tail.hasEnded && !this.reader.intake.isHeld && this.reader.checkedOptions.epoch === tail.epoch
    // Any other cursor may be newer than the sync that opened the bus.
    const isKnown =
      this.reader.checkedOptions.epoch === startEpoch &&
      (this.reader.checkedOptions.lastEventId ?? 0) <= startHead
    if (!this.#isUnchecked && !(isKnown && freshness === 'just-opened')) {
      await this.#request((signal) => (isStale ? tail.catchUp(signal) : tail.sync(signal)))
      if (this.done || this.#error) return
    }
    const bounds = this.#retainedRange()
    const { head } = this.#view
    const { lastEventId, last = 0, epoch } = this.reader.checkedOptions
    // Not counted from the new head, which may include events that were published after the call.
    const countedFrom = bounds.epoch === startEpoch ? startHead : 0
    const cursor = lastEventId ?? Math.max(countedFrom - last, bounds.earliestAvailableId - 1)
    if (this.#tail.gateway.isClosed && epoch === bounds.epoch && cursor > head) {
      // It cannot be known whether anything came after this cursor, so there is no `replay_complete` either.
      this.reader.startAfter(cursor, cursor)
      this.close()
      return
    }
    // With `from`, no resync tells the subscriber of an epoch that began while this request was in flight.
    if (lastEventId === undefined) this.reader.epoch = bounds.epoch
    const resync = lastEventId === undefined ? undefined : resyncFor(cursor, epoch, bounds)
    this.reader.startAfter(cursor, resync ? head : Math.max(cursor, head))
    this.begin(cursor, resync)
    this.#wake()
    if (resync) this.reader.announceGap(resync)
  }

  next(): Frame | undefined {
    if (this.#isWaiting) return undefined
    if (this.#error && !this.done) {
      // Live events must not follow a replay that broke off.
      this.reader.close({ drain: false })
      throw this.#error
    }
    if (this.hasBegun) {
      const value = this.nextFrame(this.#view.head, this.#view.epoch)
      if (value) return value
      if (!this.done) void (this.withheld ? this.#checkLog() : this.#loadPage())
    }
    // A filter may have aborted the signal just now.
    if (this.reader.checkedOptions.signal?.aborted) this.close()
    if (!this.done) this.#wait()
    return undefined
  }

  get span(): RingSpan {
    return this.#view.span
  }

  release(): void {
    const view = this.#view
    this.#view = { ...view, earliestId: view.head + 1, event: NO_EVENTS.event, span: [0, 0] }
  }

  close(): void {
    this.done = true
    this.#view = NO_EVENTS
    this.#page.release()
    this.withheld = undefined
    this.#pending?.abort()
    this.#wake()
  }

  protected takeEvent(id: number): BusEvent | undefined {
    return id >= this.#view.earliestId ? this.#view.event(id) : this.#page.take(id)
  }

  protected trimmedId(): number {
    return this.#isRestExpired ? Infinity : this.#tail.trimmedIdOf(this.#view.epoch)
  }

  protected override mayServe(): boolean {
    return !this.#isUnchecked && !this.#tail.ageLimit?.isDue
  }

  /** Finds out which events the log has deleted. */
  async #checkLog(): Promise<void> {
    const tail = this.#tail
    await this.#request((signal) => tail.sync(signal))
    this.#isUnchecked = false
    this.#isRestExpired = tail.gateway.isClosed && tail.ageLimit?.isDue === true
    this.#wake()
  }

  /** The part of the log that can be replayed, by the last sync. */
  #retainedRange(): RetainedRange {
    const { gateway, bounds, window, earliestId: earliestInLog } = this.#tail
    if (this.reader.intake.isHeld && !gateway.isClosed) this.#view = window.view()
    const { epoch, earliestId, head } = this.#view
    if (gateway.isClosed || bounds?.epoch !== epoch) {
      // The events in memory are all that is left, or all that can be had.
      return { epoch, earliestAvailableId: earliestId, lastEventId: head }
    }
    // An event that this bus has not read yet comes live, and so is not gone.
    return { epoch, earliestAvailableId: Math.min(earliestInLog, head + 1), lastEventId: bounds.lastId }
  }

  /** Reads the next events from the log, and announces what is missing in front of them. */
  async #loadPage(): Promise<void> {
    const view = this.#view
    const tail = this.#tail
    const lastId = view.earliestId - 1
    const load = (toId: number) =>
      this.#request((signal) => tail.pages.load(this.position, toId, signal, this.#page))
    const toId = Math.min(lastId, this.position + this.#page.turn(this.position))
    let events = await load(toId)
    // Only a full read tells where a gap ends.
    if (events?.length === 0 && toId < lastId && !this.done) events = await load(lastId)
    if (this.done || this.#error) return
    // There are none if the bus is closed. If a trim has emptied the page meanwhile, `nextFrame` finds where to continue.
    const nextId = Math.min(events?.[0]?.id ?? Infinity, view.earliestId)
    if (nextId > this.position + 1 && this.trimmedId() <= this.position) this.skipTo(nextId - 1, view.epoch)
    this.#wake()
  }

  /** Retries for as long as the subscriber waits. Resolves with undefined if the bus is closed or the error is fatal. */
  async #request<T>(send: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    const { gateway } = this.#tail
    this.#pending = new AbortController()
    const { signal } = this.#pending
    try {
      return await this.#tail.recovery.retryRead(() => send(signal), signal)
    } catch (error) {
      if (gateway.classify(error) === 'fatal' && !gateway.isClosed) {
        this.#error = error
        this.#wake()
      }
      return undefined
    } finally {
      this.#pending = undefined
    }
  }

  /** Lets reads wait until `#wake`. */
  #wait(): void {
    this.#isWaiting = true
    // A subscription that has ended hears no abort, and its reader would wait for an unavailable backend.
    this.#forgetSignal = onAbort(this.reader.checkedOptions.signal, () => this.#wake())
  }

  #wake(): void {
    if (!this.#isWaiting) return
    this.#isWaiting = false
    this.#forgetSignal()
    this.reader.wake()
  }
}
