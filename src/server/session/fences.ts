/*
 * Fences: events that a session publishes, one after each reply that a transport took. A client whose cursor is at or past a
 * fence has read what was sent before it, so it has the reply. Clients get a fence as a moved cursor and nothing else.
 *
 * Several sessions, in several processes, may share a bus. So a fence carries a random name of its session.
 */

import type { BusLike } from '../../core/api/bus-like.ts'
import type { BusEvent } from '../../core/api/event.ts'
import { NEEDS_NO_SCHEMA } from '../../core/api/schemas.ts'
import type { Cursor } from '../../protocol/cursor.ts'
import type { ReplyQueue } from './replies.ts'

const FENCE = 'resumable_bus.reply_fence'

interface FenceData {
  /** The name of the session. */
  readonly by: string
  /** The sending that the fence stands after. */
  readonly sending: number
}

export class Fences {
  readonly #bus: BusLike
  readonly #replies: ReplyQueue
  readonly #name = `${crypto.getRandomValues(new BigUint64Array(1))[0]}`

  constructor(bus: BusLike, replies: ReplyQueue) {
    this.#bus = bus
    this.#replies = replies
  }

  /** Publishes the fence after a sending. Never rejects: a reply without a fence is sent again to the next client. */
  async publish(sending: number): Promise<void> {
    const data: FenceData = { by: this.#name, sending }
    try {
      const event = await this.#bus.publish({ type: FENCE, data, [NEEDS_NO_SCHEMA]: true })
      if (event) this.#replies.setFence(sending, { epoch: this.#bus.epoch, id: event.id })
    } catch {
      // The bus's backend is away.
    }
  }

  /**
   * A fence of any session passes on its way to the client, whose cursor it moves. On an asynchronous bus that may be before
   * `publish` has resolved, and the client may come back with this cursor at once.
   */
  pass(fence: BusEvent, cursor: Cursor): void {
    const { by, sending } = (fence.data ?? {}) as Partial<FenceData>
    if (by === this.#name) this.#replies.setFence(sending as number, cursor)
  }
}

/** True for the fences of every session. */
export function isFence(event: { readonly type: string }): boolean {
  return event.type === FENCE
}
