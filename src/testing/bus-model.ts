/* The specification of a bus with one subscriber, as the frames that the subscriber must get. It shares no code with the bus. */

import type { SubscribeOptions } from '../core/api/bus-like.ts'
import type { BusEvent } from '../core/api/event.ts'
import type { ReceivedFrame } from './invariants.ts'

export interface PageQuery {
  readonly before?: number
  readonly after?: number
  readonly limit: number
}

export class BusModel {
  readonly events: BusEvent[] = []
  /** Live frames that the subscriber has not read. A real control frame may have more data than the one here. */
  queue: ReceivedFrame[] = []
  isLive = false
  #mayWarn = true
  #trimmedId = 0
  readonly #epoch: string
  readonly #ringSize: number
  readonly #maxQueued: number

  constructor(epoch: string, ringSize: number, maxQueued: number) {
    this.#epoch = epoch
    this.#ringSize = ringSize
    this.#maxQueued = maxQueued
  }

  get lastEventId(): number {
    return this.events.length
  }

  get earliestAvailableId(): number {
    return Math.max(this.#trimmedId, this.lastEventId - this.#ringSize) + 1
  }

  publish(event: BusEvent): void {
    this.events.push(event)
    if (!this.isLive) return
    const maxQueued = this.#maxQueued
    const backlog = this.queue.filter(({ id }) => id !== undefined).length
    if (backlog === maxQueued) {
      this.queue.push({
        type: 'client_evicted',
        data: { reason: 'queue_overflow', droppedAfter: event.id - 1 },
      })
      this.isLive = false
      return
    }
    this.queue.push(event)
    const isHigh = backlog + 1 >= 0.75 * maxQueued
    if (isHigh && this.#mayWarn) {
      this.queue.push({
        type: 'slow_client_warning',
        data: { lastEventId: event.id, queueSize: backlog + 1, maxQueued },
      })
    }
    if (isHigh) this.#mayWarn = false
    else if (backlog <= 0.375 * maxQueued) this.#mayWarn = true
  }

  trim(toId: number): void {
    this.#trimmedId = Math.max(this.#trimmedId, toId)
  }

  /** The result of `readHistory`, with the IDs of its events. */
  page({ before = Infinity, after, limit }: PageQuery): object {
    const ids = this.events.map(({ id }) => id).filter((id) => id > (after ?? 0) && id < before)
    const retained = ids.filter((id) => id >= this.earliestAvailableId)
    const hasMore = retained.length > limit
    const isForward = after !== undefined
    return {
      ids: isForward ? retained.slice(0, limit) : retained.slice(-limit),
      hasMore,
      truncated: retained.length < ids.length && (isForward || !hasMore),
    }
  }

  /** Replaces the subscriber, and returns its replay. */
  subscribe(options: SubscribeOptions): ReceivedFrame[] {
    this.queue = []
    this.isLive = this.#mayWarn = true
    return this.replay(options)
  }

  /** `alreadyRead` is the number of events that the replay has delivered before this cursor. */
  replay({ lastEventId, epoch = this.#epoch, from }: SubscribeOptions, alreadyRead = 0): ReceivedFrame[] {
    const { earliestAvailableId } = this
    const cursor = from ? earliestAvailableId - 1 : lastEventId
    if (cursor === undefined) return []
    const isReset = epoch !== this.#epoch || cursor > this.lastEventId
    const hasGap = isReset || cursor + 1 < earliestAvailableId
    const replayed = this.events.slice(hasGap ? earliestAvailableId - 1 : cursor)
    const resync = {
      reason: isReset ? 'epoch_reset' : 'ring_evicted',
      lastDeliveredId: cursor,
      earliestAvailableId,
      epoch: this.#epoch,
    }
    return [
      ...(hasGap ? [{ type: 'state_resync_required', data: resync }] : []),
      ...replayed,
      { type: 'replay_complete', data: { replayedCount: alreadyRead + replayed.length } },
    ]
  }

  unsubscribe(): void {
    this.queue = []
    this.isLive = false
  }
}
