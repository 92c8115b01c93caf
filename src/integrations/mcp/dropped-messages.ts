/*
 * Remembers the last message that a bus has dropped from each stream. A client that has this message has missed nothing, however many
 * messages of other streams are gone too.
 *
 * It observes the bus instead of one store's calls, because other stores and processes may write to the same stream.
 */

import { hubOf } from '../../bus-internals/hub-of.ts'
import type { BusLike } from '../../core/api/bus-like.ts'
import type { BusEvent } from '../../core/api/event.ts'
import { evictOldest } from '../../util/evict-oldest.ts'
import type { MessageAddress } from './event-id.ts'

export const MESSAGE_TYPE = 'mcp_message'

const MAX_STREAMS = 10_000
/** A shared log may retain more than fits in memory. Counting a message as dropped early can refuse an ID, but never hides a gap. */
const MAX_RETAINED = 100_000

interface RetainedMessage {
  readonly id: number
  readonly streamKey: string
  readonly isResponse: boolean
  next: RetainedMessage | undefined
}

const byBus = /* @__PURE__ */ new WeakMap<BusLike, DroppedMessages>()

/** Shared by all stores on the bus, since a store has no `close` that could remove a listener. */
export function droppedMessagesOf(bus: BusLike): DroppedMessages {
  const dropped = byBus.get(bus) ?? new DroppedMessages(bus)
  byBus.set(bus, dropped)
  return dropped
}

export class DroppedMessages {
  readonly #lastIds = new Map<string, number>()
  #oldest: RetainedMessage | undefined
  #newest: RetainedMessage | undefined
  #epoch: string | undefined
  #observedId = 0

  constructor(bus: BusLike) {
    hubOf(bus).onEvent((frame) => {
      if (frame.id === undefined) return
      this.#observe(frame, bus.epoch)
      this.#dropBefore(Math.max(bus.earliestAvailableId, frame.id - MAX_RETAINED))
    }, 'passive')
  }

  /** Whether the message's stream is known to have no later one before `earliestAvailableId`. */
  isLastBefore(earliestAvailableId: number, { namespace, stream, epoch, number }: MessageAddress): boolean {
    if (epoch !== this.#epoch || this.#observedId < earliestAvailableId - 1) return false
    this.#dropBefore(earliestAvailableId)
    return this.#lastIds.get(streamKeyOf(namespace, stream)) === number
  }

  #observe({ id, type, namespace, stream, data }: BusEvent, epoch: string): void {
    // Events that this process never saw may have belonged to any stream.
    if (epoch !== this.#epoch || id !== this.#observedId + 1) {
      this.#lastIds.clear()
      this.#oldest = undefined
    }
    this.#epoch = epoch
    this.#observedId = id
    if (type !== MESSAGE_TYPE || typeof namespace !== 'string' || typeof stream !== 'string') return
    const streamKey = streamKeyOf(namespace, stream)
    const message: RetainedMessage = { id, streamKey, isResponse: isResponse(data), next: undefined }
    if (this.#oldest && this.#newest) this.#newest.next = message
    else this.#oldest = message
    this.#newest = message
  }

  #dropBefore(earliestId: number): void {
    for (; this.#oldest && this.#oldest.id < earliestId; this.#oldest = this.#oldest.next) {
      const { id, streamKey, isResponse } = this.#oldest
      this.#lastIds.delete(streamKey)
      // A response ends its stream. Finished requests must not displace the streams that are still open.
      if (!isResponse) evictOldest(this.#lastIds.set(streamKey, id), MAX_STREAMS)
    }
  }
}

function streamKeyOf(namespace: string, stream: string): string {
  return `${namespace.length}:${namespace}${stream}`
}

function isResponse(message: unknown): boolean {
  return typeof message === 'object' && message !== null && ('result' in message || 'error' in message)
}
