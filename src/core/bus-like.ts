/* The types between a bus and its adapters. Whatever has this shape serves every adapter, on any backend. */

import type { Diagnostic } from './diagnostics.ts'
import type { EncodingCache } from './encoding-cache.ts'
import type {
  BusEvent,
  EphemeralEvent,
  EphemeralOf,
  Frame,
  PublishInput,
  StateResyncRequired,
} from './event.ts'

export interface SubscribeOptions<Event extends BusEvent = BusEvent> {
  /** Replays the events after this ID. Default: live events only. */
  lastEventId?: number | undefined
  /** The epoch that `lastEventId` belongs to; ignored without one. */
  epoch?: string | undefined
  /** Replays all retained events, or the last n, without a resync frame. Cannot be combined with `lastEventId`. */
  from?: 'earliest' | { readonly last: number } | undefined
  /** Aborting unsubscribes immediately and discards unread frames. Any number of subscriptions can share a signal. */
  signal?: AbortSignal | undefined
  /** Maximum queued live events. Default: the bus's `maxQueued` (256 unless set). */
  maxQueued?: number | undefined
  /** Maximum queued bytes. Default: the bus's `maxQueuedBytes`. Requires a bus with a byte limit. */
  maxQueuedBytes?: number | undefined
  /**
   * What happens when the queue overflows.
   *
   * - `'end'` (default): the subscription ends with `client_evicted`.
   * - `'resume'`: after the queue drains, it continues from the ring buffer. One `state_resync_required` reports events
   *   that are no longer retained.
   * - `'end-at-gap'`, for adapters: like `'resume'`, but evicts the subscriber if there is a gap.
   */
  onEvicted?: 'end' | 'resume' | 'end-at-gap' | undefined
  /** Names the subscriber in diagnostics and in `stats()`. */
  label?: string | undefined
  /**
   * Called once per event: before a live event is queued, or when the replay reaches a retained one. Rejected events
   * use no queue space. Must be synchronous: an exception or a promise is reported as `callback_error` and counts as false.
   */
  filter?: ((event: Event) => boolean) | undefined
  /** `false` suppresses `slow_client_warning`. */
  warnings?: boolean | undefined
  /**
   * Receives the events of `publishEphemeral` that pass `filter`, which then also sees events without an `id`. It is called
   * during the publish, and not while the queue is at least 75% full. An exception or a rejected promise is reported as
   * `callback_error`.
   */
  onEphemeral?: ((event: EphemeralOf<Event>) => void) | undefined
}

/** A subscription read in batches. Exiting the loop unsubscribes. */
export interface FrameBatches<F = Frame> extends AsyncIterableIterator<F[], undefined> {
  [Symbol.asyncIterator](): FrameBatches<F>
  [Symbol.asyncDispose](): Promise<void>
}

/** One subscriber's stream, active as soon as `subscribe` returns. Exiting any loop over it unsubscribes. */
export interface Subscription<F = Frame> extends AsyncIterableIterator<F, undefined> {
  next(): Promise<IteratorResult<F, undefined>>
  /** Unsubscribes, discards queued frames and resolves immediately. */
  return(value?: unknown): Promise<IteratorResult<F, undefined>>
  /** Ends the subscription like `return`, and rejects with `error`. */
  throw(error?: unknown): Promise<IteratorResult<F, undefined>>
  [Symbol.asyncIterator](): Subscription<F>
  [Symbol.asyncDispose](): Promise<void>
  /** Reads the stream in non-empty batches of up to 256 available frames. */
  batches(): FrameBatches<F>
  /** Number of unread live events, excluding replayed events and control frames. */
  readonly queued: number
  readonly queuedBytes: number
  /**
   * The ID of the last delivered event. Initially the cursor, the ID before the first replayed event if `from` is set,
   * or otherwise the bus's last ID.
   */
  readonly lastDeliveredId: number
  /** Every event up to this ID was delivered, filtered out or reported as lost. Resuming from here leaves no gap. */
  readonly position: number
  /** The epoch of the last delivered frame. Initially the cursor's epoch, or otherwise the bus's. */
  readonly epoch: string
  /** Whether the subscription is closed. Queued frames may still be readable. */
  readonly closed: boolean
  /** Whether the subscription was closed by a queue overflow. Its last frame is then `client_evicted`. */
  readonly evicted: boolean
  /** For adapters: whether the queue overflowed and later events must be read from the ring buffer. */
  readonly isBehind: boolean
  /** For adapters: whether a replay is in progress, which keeps its events in memory. */
  readonly isReplaying: boolean
  /** For adapters: evicts the subscriber. `client_evicted` follows the queued frames. */
  evict(): void
  /**
   * For adapters: returns the next frame synchronously, or undefined. Unread events still count toward the queue
   * limits.
   */
  tryNext(): F | undefined
  /**
   * For adapters: callback form of `next()`. The callback runs synchronously inside `publish`, in the publisher's async
   * context, so it must be fast and must not throw.
   */
  receive(resolve: (result: IteratorResult<F, undefined>) => void, reject: (error: unknown) => void): void
  /** @deprecated Internal. Returns a frame's encoding cache. */
  keptOf(frame: F): EncodingCache
  /** @deprecated Internal. Calls back when the bus closes, and returns a function that removes the callback. */
  onBusClose(callback: (hadEnded: boolean) => void): () => void
  /** @deprecated Internal. Use the bus's `subscriberCount`. */
  onBusUse(callback: (isSubscribed: boolean) => void): void
  /** @deprecated Internal. Use `createProjection` to follow a bus without subscribing. */
  onBusEvent(callback: (frame: BusEvent | StateResyncRequired) => void): () => void
  /** @deprecated Internal. Passes a diagnostic to the bus's `onDiagnostic`. */
  report(diagnostic: Diagnostic): void
  /** @deprecated Internal. Throws as `subscribe` does if `count` has reached `maxSubscribers`. */
  checkSubscriberLimit?(count: number): void
}

export interface CloseOptions {
  /** Whether queued entries stay readable. Default: true; `false` discards them. */
  drain?: boolean | undefined
}

/** The bus interface that adapters use. Implemented by every `EventBus<X>` and by other backends, such as Redis. */
export interface BusLike {
  readonly epoch: string
  readonly lastEventId: number
  readonly earliestAvailableId: number
  /** For `createProjection`, on persistent buses only: the last event ID inherited from an earlier epoch, or 0. */
  readonly inheritedId?: number | undefined
  readonly ended: boolean
  readonly closed: boolean
  /** For `createProjection`: resolves when the bus has synced with the shared log. */
  catchUp?(): Promise<void>
  subscribe(options?: SubscribeOptions): Subscription<Frame>
  publish(input: PublishInput): BusEvent | undefined | Promise<BusEvent | undefined>
  /** Every bus of this package has it. */
  publishEphemeral?(input: PublishInput): EphemeralEvent | undefined
  end(): void | Promise<void>
  close(options?: CloseOptions): void | Promise<void>
}

/** The events of a bus, as its event map types them. */
export type EventIn<Bus extends BusLike> =
  ReturnType<Bus['subscribe']> extends Subscription<infer F> ? Extract<F, BusEvent> : BusEvent
