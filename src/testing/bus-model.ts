/* The specification of a bus with one subscriber, as the frames that the subscriber must get. It shares no code with the bus. */

import type { SubscribeOptions } from '../core/bus-like.ts'
import type { BusEvent } from '../core/event.ts'
import type { ReceivedFrame } from './invariants.ts'

export class BusModel {
  readonly events: BusEvent[] = []
  /** Live frames that the subscriber has not read. A real control frame may have more data than the one here. */
  queue: ReceivedFrame[] = []
  isLive = false
  #mayWarn = true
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
    return Math.max(1, this.lastEventId - this.#ringSize + 1)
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

  /** Replaces the subscriber, and returns its replay. */
  subscribe({ lastEventId, epoch = this.#epoch, from }: SubscribeOptions): ReceivedFrame[] {
    this.queue = []
    this.isLive = this.#mayWarn = true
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
      { type: 'replay_complete', data: { replayedCount: replayed.length } },
    ]
  }

  unsubscribe(): void {
    this.queue = []
    this.isLive = false
  }
}
