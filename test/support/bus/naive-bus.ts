/**
 * What a bus does, written down as plainly as it can be: lists of everything, searched from the front, copied whole.
 * No structure of the real one is used here, so that the two can only agree by both being right.
 */

import { complete, DONE, EPOCH, evicted, type Notation, range, resync, warning } from './frames.ts'

export interface NaiveOptions {
  ringSize: number
  maxRingBytes: number
}

export interface NaiveSubscribe {
  lastEventId?: number
  epoch?: string
  from?: 'earliest' | { last: number }
  maxQueued: number
  maxQueuedBytes: number
  filter: (id: number) => boolean
  warnings: boolean
  onEvicted: 'end' | 'resume' | 'end-at-gap'
}

interface NaiveEvent {
  id: number
  size: number
  key?: string | undefined
}

/** Stands behind a full queue. */
const CATCH_UP = 'catch up'
/** The end of what the ring brought, which the reader does not see. */
const CAUGHT_UP = 'caught up'

/** Something to be read; only a live event has a size. */
interface Entry {
  notation: Notation | typeof CAUGHT_UP
  size?: number
}

/** All that the ring will bring, from behind `after` on. A bus that closes lets go of its ring, so then it is `missed`. */
interface CatchUp {
  notation: typeof CATCH_UP
  after: number
  missed?: Entry[]
  size?: undefined
}

type EvictedData = Parameters<typeof evicted>[0]
/** Why an event did not fit, and how full the queue was. */
type Overflow = Omit<EvictedData, 'droppedAfter'>

const sum = (numbers: number[]) => numbers.reduce((total, n) => total + n, 0)

export class NaiveSubscription {
  /** Everything read so far, `DONE` for each read that found the end. */
  readonly read: Notation[] = []
  readonly options: NaiveSubscribe
  entries: (Entry | CatchUp)[] = []
  closed = false
  lastDeliveredId: number
  replayUnread: boolean
  readonly #bus: NaiveBus
  #waiting = 0
  #armed = true
  #lastGiven: number
  /** The last live event that was queued, handed out or filtered. */
  #judged: number
  /** While the reader has to catch up. */
  #overflow: Overflow | undefined
  /** Everything up to here was handed out, or announced as gone. */
  #floor: number
  #positionsWhenDropped: [number, number] | undefined

  constructor(bus: NaiveBus, options: NaiveSubscribe, start: number, replay: Notation[] | undefined) {
    this.#bus = bus
    this.options = options
    this.lastDeliveredId = this.#lastGiven = this.#floor = start
    this.#judged = bus.lastEventId
    this.replayUnread = replay !== undefined
    if (replay !== undefined) this.entries = replay.map((notation) => ({ notation }))
  }

  get #live(): number[] {
    return this.entries.flatMap((entry) => entry.size ?? [])
  }

  get queued(): number {
    return this.#live.length
  }

  get queuedBytes(): number {
    return sum(this.#live)
  }

  /** The lowest and the highest id that `position` may be: a replay asks its filter only as the reader gets there. */
  get positions(): [lowest: number, highest: number] {
    if (this.#positionsWhenDropped) return this.#positionsWhenDropped
    const highest = this.#highestPosition()
    return [this.replayUnread ? this.#floor : highest, highest]
  }

  #highestPosition(): number {
    for (const entry of this.entries) {
      const { notation } = entry
      if (notation === CATCH_UP) return entry.after
      if (typeof notation === 'number') return notation - 1
      if (typeof notation === 'object' && notation.type === 'state_resync_required') {
        return notation.lastDeliveredId as number
      }
    }
    return this.#judged
  }

  /** Hands out the next entry that a reader sees. False where there is none. */
  #take(): boolean {
    for (;;) {
      const [first, ...rest] = this.entries
      if (first === undefined) return false
      this.entries = rest
      if (first.notation === CATCH_UP) {
        const missed = first.missed ?? this.#missed(first.after)
        this.entries.unshift(...missed)
        this.replayUnread = missed.length > 0
      } else if (first.notation === CAUGHT_UP) this.replayUnread = false
      else {
        this.#handOut(first.notation)
        return true
      }
    }
  }

  #handOut(notation: Notation): void {
    this.read.push(notation)
    if (typeof notation === 'number') this.lastDeliveredId = this.#floor = notation
    else if (notation === DONE) return
    else if (notation.type === 'replay_complete') this.replayUnread = false
    else if (notation.type === 'state_resync_required') {
      this.#floor = (notation.earliestAvailableId as number) - 1
    }
  }

  next(): void {
    if (this.#take()) return
    if (this.closed) this.read.push(DONE)
    else this.#waiting++
  }

  nextBatch(): void {
    let count = 0
    while (count < 256 && this.#take()) count++
    if (count === 0) this.next()
  }

  /** What the ring has after that event; nothing for a subscriber that is evicted instead of told of a gap. */
  #missed(after: number): Entry[] {
    const { lastEventId, earliestAvailableId } = this.#bus
    const isGap = after + 1 < earliestAvailableId
    const overflow = this.#overflow as Overflow
    this.#overflow = undefined
    if (isGap && this.options.onEvicted === 'end-at-gap') {
      this.#evict({ ...overflow, droppedAfter: after })
      return []
    }
    this.#judged = lastEventId
    const ids = range(Math.max(after + 1, earliestAvailableId), lastEventId).filter(this.options.filter)
    const told = isGap ? [resync('ring_evicted', after, earliestAvailableId)] : []
    return [...told, ...ids, CAUGHT_UP].map((notation) => ({ notation }) as Entry)
  }

  #evict(data: EvictedData): void {
    this.entries.push({ notation: evicted(data) })
    this.#bus.stats.evicted++
    this.#bus.remove(this)
    this.#end()
  }

  close(drain: boolean): void {
    if (!drain) {
      this.#positionsWhenDropped ??= this.positions
      this.entries = []
      this.#overflow = undefined
    } else if (this.#overflow !== undefined) {
      const last = this.entries.at(-1) as CatchUp
      last.missed = this.#missed(last.after)
    }
    this.#end()
  }

  #end(): void {
    this.closed = true
    for (; this.#waiting > 0; this.#waiting--) this.read.push(DONE)
  }

  offer(event: NaiveEvent): void {
    if (this.#overflow !== undefined) return
    const { maxQueued, maxQueuedBytes, filter, onEvicted, warnings } = this.options
    const figures = () => ({
      queueSize: this.queued,
      maxQueued,
      ...(Number.isFinite(maxQueuedBytes) ? { queuedBytes: this.queuedBytes, maxQueuedBytes } : {}),
    })
    const wasDown = this.queued <= 0.375 * maxQueued && this.queuedBytes <= 0.375 * maxQueuedBytes
    if (filter(event.id)) {
      const isOverCount = this.queued + 1 > maxQueued
      if (isOverCount || (this.queued > 0 && this.queuedBytes + event.size > maxQueuedBytes)) {
        const overflow: Overflow = {
          reason: isOverCount ? 'queue_overflow' : 'queue_bytes_overflow',
          ...figures(),
        }
        if (onEvicted === 'end') this.#evict({ ...overflow, droppedAfter: this.#lastGiven })
        else {
          this.#overflow = overflow
          this.entries.push({ notation: CATCH_UP, after: this.#judged })
        }
        return
      }
      this.#lastGiven = event.id
      if (this.#waiting > 0) {
        this.#waiting--
        this.#handOut(event.id)
      } else this.entries.push({ notation: event.id, size: event.size })
      const isHigh = this.queued >= 0.75 * maxQueued || this.queuedBytes >= 0.75 * maxQueuedBytes
      if (isHigh && this.#armed && warnings) {
        this.entries.push({ notation: warning({ ...figures(), lastEventId: event.id }) })
        this.#bus.stats.warned++
      }
      if (isHigh) this.#armed = false
      else if (wasDown) this.#armed = true
    }
    this.#judged = event.id
  }
}

export class NaiveBus {
  readonly #options: NaiveOptions
  readonly stats = { published: 0, rejected: 0, evicted: 0, warned: 0 }
  ring: NaiveEvent[] = []
  lastEventId = 0
  ended = false
  closed = false
  subscribers: NaiveSubscription[] = []

  constructor(options: NaiveOptions) {
    this.#options = options
  }

  get earliestAvailableId(): number {
    return this.ring[0]?.id ?? this.lastEventId + 1
  }

  get ringBytes(): number {
    return sum(this.ring.map((event) => event.size))
  }

  publish(size: number, key?: string): NaiveEvent | undefined {
    if (this.ended) return undefined
    const first = this.ring.find((event) => key !== undefined && event.key === key)
    if (first) return first
    const event = { id: ++this.lastEventId, size, key }
    this.stats.published++
    this.ring.push(event)
    while (this.ring.length > this.#options.ringSize || this.ringBytes > this.#options.maxRingBytes) {
      this.ring.shift()
    }
    for (const subscriber of [...this.subscribers]) subscriber.offer(event)
    return event
  }

  subscribe(options: NaiveSubscribe): NaiveSubscription {
    const { start, replay } = this.#replayOf(options)
    const isOver = this.closed || (this.ended && replay === undefined)
    const subscription = new NaiveSubscription(this, options, start, isOver ? undefined : replay)
    if (this.ended) subscription.close(true)
    else this.subscribers.push(subscription)
    return subscription
  }

  #replayOf(options: NaiveSubscribe): { start: number; replay?: Notation[] } {
    const { lastEventId, epoch, from, filter } = options
    const earliest = this.earliestAvailableId
    const framesAfter = (id: number): Notation[] => {
      const ids = range(id + 1, this.lastEventId).filter(
        (candidate) => candidate >= earliest && filter(candidate),
      )
      return [...ids, complete(ids.length, ids.at(-1))]
    }
    if (from !== undefined) {
      const count = from === 'earliest' ? this.ring.length : Math.min(from.last, this.ring.length)
      const start = this.lastEventId - count
      return { start, replay: framesAfter(start) }
    }
    if (lastEventId === undefined) return { start: this.lastEventId }
    const foreign = epoch !== undefined && epoch !== EPOCH
    if (foreign || lastEventId > this.lastEventId) {
      const detail = foreign ? { detail: 'epoch_mismatch' } : {}
      const announcement = resync('epoch_reset', lastEventId, earliest, detail)
      return { start: lastEventId, replay: [announcement, ...framesAfter(0)] }
    }
    const gone = lastEventId + 1 < earliest ? [resync('ring_evicted', lastEventId, earliest)] : []
    return { start: lastEventId, replay: [...gone, ...framesAfter(lastEventId)] }
  }

  remove(subscriber: NaiveSubscription): void {
    this.subscribers = this.subscribers.filter((other) => other !== subscriber)
  }

  end(): void {
    this.ended = true
    for (const subscriber of this.subscribers) subscriber.close(true)
    this.subscribers = []
  }

  close(drain: boolean, all: NaiveSubscription[]): void {
    if (this.closed) return
    if (!drain) for (const subscription of all) subscription.close(false)
    this.end()
    this.closed = true
    this.ring = []
  }
}
