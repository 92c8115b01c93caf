/**
 * The replay of a bus on Redis: what a subscriber reads before its live events. Events that the node has in memory are taken
 * from there. Older ones are read from Redis, page by page as the subscriber reads. What Redis has dropped by then is
 * announced in its place.
 *
 * A replay starts with `begin`, or with `place`, which first asks the stream where the subscriber's cursor stands. While that
 * or a page is on its way, reads wait.
 */

import { type BusEvent, controlFrame, type Frame, type StateResyncRequired } from '../core/event.ts'
import type { CheckedSubscribeOptions } from '../core/options.ts'
import { WAITING } from '../core/queue.ts'
import { type LogBounds, replayComplete, resyncFor } from '../core/replay.ts'
import type { ReplayRun } from '../core/subscription.ts'
import { onAbort } from '../util/on-abort.ts'
import type { WindowView } from './event-window.ts'
import type { NodeLog } from './node-log.ts'
import { eventIdOf, readEntry } from './redis-stream.ts'
import type { StreamEntry } from './stream-reader.ts'
import type { RedisSubscription } from './subscription.ts'

type ReplayResult = IteratorResult<Frame, undefined>

const NOT_YET = { value: WAITING, done: false } as unknown as ReplayResult
const DONE: ReplayResult = { value: undefined, done: true }
const NO_EVENTS = {} as WindowView

export class RedisReplay implements ReplayRun {
  done = false
  position: number
  readonly #log: NodeLog
  readonly #subscription: RedisSubscription
  readonly #options: CheckedSubscribeOptions
  readonly #announce: (resync: StateResyncRequired) => void
  /** The events in memory. The replay ends with the last of them. */
  #view: WindowView
  #hasBegun = false
  /** To be read before the next event. */
  #resync: StateResyncRequired | undefined
  /** Events from Redis that are read next. None is missing between them. */
  #page: BusEvent[] = []
  #isWaiting = false
  #forgetSignal = () => {}
  #replayedCount = 0
  #lastReplayedEventId = 0

  /** `announce` is called with each gap that the replay finds. */
  constructor(
    log: NodeLog,
    subscription: RedisSubscription,
    options: CheckedSubscribeOptions,
    cursor: number,
    announce: (resync: StateResyncRequired) => void,
  ) {
    this.#log = log
    this.#subscription = subscription
    this.#options = options
    this.#announce = announce
    this.#view = log.window.view()
    this.position = cursor
  }

  /** Begins after `cursor`, or after the events that `resync` announces as gone. */
  begin(cursor: number, resync: StateResyncRequired | undefined): void {
    this.position = cursor
    this.#resync = resync
    this.#hasBegun = true
    this.#wake()
  }

  /** Begins where the cursor of the subscriber stands in the stream, as soon as Redis can be asked. */
  async place(): Promise<void> {
    const bounds = await this.#askForBounds()
    if (this.done) return
    const { head } = this.#view
    const { lastEventId, last = 0, epoch } = this.#options
    const cursor = lastEventId ?? Math.max(head - last, bounds.earliestAvailableId - 1)
    if (this.#log.isClosed && epoch === bounds.epoch && cursor > head) {
      // It cannot be known whether anything came after this cursor, so there is no `replay_complete` either.
      this.#subscription.place(cursor, cursor)
      this.return()
      return
    }
    const resync = lastEventId === undefined ? undefined : resyncFor(cursor, epoch, bounds)
    this.#subscription.place(cursor, resync ? head : Math.max(cursor, head))
    this.begin(cursor, resync)
    if (resync) this.#announce(resync)
  }

  next(): ReplayResult {
    while (!this.done && this.#hasBegun) {
      const resync = this.#resync
      if (resync) {
        this.#resync = undefined
        this.position = resync.data.earliestAvailableId - 1
        return { value: resync, done: false }
      }
      if (this.position >= this.#view.head) {
        this.#finish()
        return { value: replayComplete(this.#replayedCount, this.#lastReplayedEventId), done: false }
      }
      const event = this.#takeEvent()
      if (event === undefined) {
        void this.#loadPage()
        break
      }
      if (this.#passes(event)) return { value: event, done: false }
    }
    return this.done ? DONE : this.#wait()
  }

  /** Ends the replay. Nothing more will be read. */
  return(): ReplayResult {
    this.#finish()
    this.#wake()
    return DONE
  }

  [Symbol.iterator](): this {
    return this
  }

  #finish(): void {
    this.done = true
    // The subscription keeps its replay, and must not keep the events with it.
    this.#view = NO_EVENTS
    this.#page = []
  }

  #takeEvent(): BusEvent | undefined {
    const id = this.position + 1
    return id < this.#view.earliestId ? this.#page.shift() : this.#view.event(id)
  }

  /** Asks where the log begins and ends that is to be replayed. */
  async #askForBounds(): Promise<LogBounds> {
    const log = this.#log
    // Rejects where the bus is closed before.
    await log.persist(() => log.compare()).catch(() => {})
    if (this.#subscription.isHeld && !log.isClosed) this.#view = log.window.view()
    const { epoch, earliestId, head } = this.#view
    const { bounds } = log
    if (log.isClosed || bounds?.epoch !== epoch) {
      // The events in memory are all that is left, or all that can be had.
      return { epoch, earliestAvailableId: earliestId, lastEventId: head }
    }
    // An event that this node has not read yet comes live, and so is not gone.
    return { ...bounds, earliestAvailableId: Math.min(bounds.earliestAvailableId, head + 1) }
  }

  /** Reads the next events from Redis, and announces what is missing in front of them. */
  async #loadPage(): Promise<void> {
    const view = this.#view
    let events: BusEvent[] = []
    // A page may have nothing but entries of other programs.
    for (let id = this.position; events.length === 0; ) {
      const entries = await this.#readPage(id, view.earliestId - 1)
      if (this.done) return
      const lastEntry = entries.at(-1)
      if (lastEntry === undefined) break
      id = eventIdOf(lastEntry[0])
      events = entries.flatMap((entry) => {
        const event = readEntry(entry, view)
        return event.id === undefined ? [] : event
      })
    }
    const nextId = events[0]?.id ?? view.earliestId
    if (nextId > this.position + 1) {
      this.#resync = controlFrame('state_resync_required', {
        reason: 'ring_evicted',
        lastDeliveredId: this.position,
        earliestAvailableId: nextId,
        epoch: view.epoch,
      })
      this.#announce(this.#resync)
    }
    // Events after a further gap are read again, after that gap was announced.
    this.#page = events.filter(({ id }, at) => id === nextId + at)
    this.#wake()
  }

  /** Entries after `id`, up to `last`. None where the bus is closed. */
  #readPage(id: number, last: number): Promise<StreamEntry[]> {
    const log = this.#log
    return log.persist(() => log.stream.page(id, last)).catch(() => [])
  }

  #passes(event: BusEvent): boolean {
    const passed = !this.#options.filter || this.#subscription.passes(event)
    // The filter is user code, and may have ended the subscription. Then this event was not handed out.
    if (this.done) return false
    this.position = event.id
    if (!passed) return false
    this.#replayedCount++
    this.#lastReplayedEventId = event.id
    return true
  }

  /** Lets reads wait until `#wake`. */
  #wait(): ReplayResult {
    const { signal } = this.#options
    // A filter may have aborted it just now.
    if (signal?.aborted) return this.return()
    this.#isWaiting = true
    // A subscription that has ended hears no abort, and its reader would wait for a Redis that is away.
    this.#forgetSignal = onAbort(signal, () => this.#wake())
    return NOT_YET
  }

  #wake(): void {
    if (!this.#isWaiting) return
    this.#isWaiting = false
    this.#forgetSignal()
    this.#subscription.ready()
  }
}
