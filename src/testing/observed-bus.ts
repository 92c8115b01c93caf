import type { SubscribeOptions, Subscription } from '../core/api/bus-like.ts'
import type { BusEvent, Frame, PublishInput } from '../core/api/event.ts'
import type { PublishArgument } from '../core/api/publish-options.ts'
import { EventBus } from '../core/bus.ts'

/** Records every event, also those that the route publishes, and shows when the route reads the head for a snapshot. */
export class ObservedBus extends EventBus {
  readonly published: BusEvent[] = []
  onHeadRead: (() => void) | undefined
  /** The result of each `subscribe` call. */
  readonly subscriptions: Subscription[] = []
  /** The lowest `maxQueued` and `maxQueuedBytes` that those calls have set. */
  readonly smallestQueue = { events: Infinity, bytes: Infinity }

  override get lastEventId(): number {
    this.onHeadRead?.()
    return super.lastEventId
  }

  override subscribe(options?: SubscribeOptions): Subscription<Frame> {
    const subscription = super.subscribe(options)
    const { smallestQueue } = this
    this.subscriptions.push(subscription)
    smallestQueue.events = Math.min(smallestQueue.events, options?.maxQueued ?? Infinity)
    smallestQueue.bytes = Math.min(smallestQueue.bytes, options?.maxQueuedBytes ?? Infinity)
    return subscription
  }

  override publish<Ignored = never>(
    input: PublishInput,
    options?: PublishArgument<Ignored>,
  ): BusEvent | undefined {
    const event = super.publish(input, options)
    // By ID, since a nested publish returns first.
    if (event) this.published[event.id - 1] = event
    return event
  }
}
