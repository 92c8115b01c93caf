import type { BusLike, Subscription } from '../../core/api/bus-like.ts'
import type { Frame, StateResyncRequired } from '../../core/api/event.ts'
import type { Cursor } from '../../protocol/cursor.ts'
import { after } from '../../util/timer.ts'
import { replayFailure } from './errors.ts'

export type MessageBus = BusLike & {
  /** Only on a bus that other processes publish on. Resolves when this process has read what was there at the call. */
  catchUp?(): Promise<void>
}

/** How long a bus may give nothing though there is more to come. */
const BUS_TIMEOUT_MS = 30_000

/** Reads the events of a bus from a cursor up to its head. All of them: a filter would hide how far the reader has come. */
export class MessageReader {
  /** Every event up to here was read. */
  position: number
  readonly #subscription: Subscription<Frame>
  /** The replay was read to its end. */
  #isLive = false

  /** Throws what `subscribe` throws. */
  constructor(bus: MessageBus, epoch: string, position: number) {
    this.position = position
    this.#subscription = bus.subscribe({ lastEventId: position, epoch, warnings: false, onEvicted: 'resume' })
  }

  /** The next frame, if it is there. */
  poll(): Frame | undefined {
    const frame = this.#subscription.tryNext()
    return frame && this.#read(frame)
  }

  /** The next frame. Undefined where the bus gives no more. Rejects where it gives nothing for `BUS_TIMEOUT_MS`. */
  async next(): Promise<Frame | undefined> {
    return this.poll() ?? (await this.#wait())
  }

  /** Whether it has read everything that was on the bus when it began, and everything up to `head`. */
  hasReached(head: Cursor): boolean {
    return this.#isLive && (head.epoch !== this.#subscription.epoch || head.id <= this.position)
  }

  close(): void {
    void this.#subscription.return()
  }

  async #wait(): Promise<Frame | undefined> {
    let isLate = false
    const cancel = after(BUS_TIMEOUT_MS, () => {
      isLate = true
      this.close()
    })
    try {
      const { value } = await this.#subscription.next()
      if (isLate) throw replayFailure('backend_unavailable', 'the bus is not delivering messages')
      return value && this.#read(value)
    } catch (error) {
      this.close()
      throw error
    } finally {
      cancel()
    }
  }

  #read(frame: Frame): Frame {
    if (frame.id !== undefined) this.position = frame.id
    else if (frame.type === 'replay_complete') this.#isLive = true
    else if (frame.type === 'state_resync_required') {
      this.position = (frame as StateResyncRequired).data.earliestAvailableId - 1
    }
    return frame
  }
}
