import type { Subscription } from '../core/api/bus-like.ts'
import type { Frame, StateResyncRequired } from '../core/api/event.ts'

/**
 * Reads a subscription frame by frame, for code that must not wait: it takes the next frame, or is called back when there is
 * one. There is no promise for each frame.
 *
 * The subscription decides what happens when its queue is full. With `onEvicted: 'resume'`, a reader never sees that.
 */
export class SubscriptionReader {
  readonly subscription: Subscription
  /** The subscription has no more frames. */
  hasEnded = false
  /** The error that ended the subscription, as when the backend of its bus is lost. */
  error: unknown
  readonly #onReady: () => void
  /** A frame that came while `onReady` was awaited. */
  #arrived: Frame | undefined
  #isWaiting = false
  // Bound once. Closures would take more memory, and their context would cost each delivery a cache miss.
  readonly #resolve = this.#onResult.bind(this)
  readonly #reject = this.#onError.bind(this)

  /**
   * `onReady` is called once after each `next` that returned undefined: when there is a frame, or the end. It may be called
   * within a publish, or within `next` itself, so it must be short and must not throw.
   */
  constructor(subscription: Subscription, onReady: () => void) {
    this.subscription = subscription
    this.#onReady = onReady
  }

  /** Every event up to this id was returned by `next`, filtered, or announced as gone. */
  get position(): number {
    const { position } = this.subscription
    const arrived = this.#arrived
    if (arrived?.id !== undefined) return Math.min(position, arrived.id - 1)
    if (arrived?.type !== 'state_resync_required') return position
    return Math.min(position, (arrived as StateResyncRequired).data.lastDeliveredId ?? position)
  }

  /** The next frame if it is there. Never throws: see `error`. */
  next(): Frame | undefined {
    const arrived = this.#arrived
    if (arrived) {
      this.#arrived = undefined
      return arrived
    }
    if (this.#isWaiting || this.hasEnded) return undefined
    try {
      const frame = this.subscription.tryNext()
      if (frame) return frame
    } catch (error) {
      this.#onError(error)
      return undefined
    }
    this.#wait()
    return undefined
  }

  /** Ends the subscription and drops what was not read. */
  close(): void {
    this.#arrived = undefined
    void this.subscription.return()
  }

  #wait(): void {
    this.#isWaiting = true
    this.subscription.receive(this.#resolve, this.#reject)
  }

  #onResult({ value, done }: IteratorResult<Frame, undefined>): void {
    this.#arrived = value
    this.#settle(done === true)
  }

  #onError(error: unknown): void {
    this.error = error
    this.#settle(true)
  }

  #settle(hasEnded: boolean): void {
    this.#isWaiting = false
    this.hasEnded = hasEnded
    this.#onReady()
  }
}
