/** The types between a bus and its adapters. Whatever has this shape serves every adapter, on any backend. */

import type { Kept } from '../internal/kept.ts'
import type { Diagnostic } from './diagnostics.ts'
import type { BusEvent, Frame, PublishInput, StateResyncRequired } from './event.ts'

export interface SubscribeOptions<Event extends BusEvent = BusEvent> {
  /** The last event that the subscriber has: those after it are replayed. Default: live events only. */
  lastEventId?: number | undefined
  /** The epoch that `lastEventId` belongs to; ignored without one. */
  epoch?: string | undefined
  /** Replays all retained events, or the last n, without a resync frame. Not together with `lastEventId`. */
  from?: 'earliest' | { readonly last: number } | undefined
  /** Ends the subscription at once and drops what was not read. One signal may end any number of subscriptions. */
  signal?: AbortSignal | undefined
  /** The most live events that may wait to be read; default that of the bus, which is 256 unless it was changed. */
  maxQueued?: number | undefined
  /** The most bytes that they may have; default that of the bus. Needs a bus with a byte cap. */
  maxQueuedBytes?: number | undefined
  /**
   * What happens when the next event does not fit into the queue. `'end'`, the default: `client_evicted` is the last frame.
   * `'resume'`: the subscription goes on out of the ring once the queue was read; one `state_resync_required` announces the
   * events that have left the ring by then. For adapters, `'end-at-gap'`: goes on likewise, but is evicted if there are such
   * events.
   */
  onEvicted?: 'end' | 'resume' | 'end-at-gap' | undefined
  /** Names the subscriber in diagnostics and in `stats()`. */
  label?: string | undefined
  /**
   * Asked once about each event: a live one before it is queued, a replayed one when the replay gets there. What it refuses
   * takes no room in the queue. One that throws is reported as `callback_error` and counts as false.
   */
  filter?: ((event: Event) => boolean) | undefined
  /** `false` suppresses `slow_client_warning`. */
  warnings?: boolean | undefined
}

/** A subscription read in batches; leaving it ends the subscription. */
export interface FrameBatches<F = Frame> extends AsyncIterableIterator<F[], undefined> {
  [Symbol.asyncIterator](): FrameBatches<F>
  [Symbol.asyncDispose](): Promise<void>
}

/** The stream of one subscriber, registered as `subscribe` returns it. Leaving any iterator of it ends it. */
export interface Subscription<F = Frame> extends AsyncIterableIterator<F, undefined> {
  next(): Promise<IteratorResult<F, undefined>>
  /** Ends the subscription, drops what is queued and settles at once. */
  return(value?: unknown): Promise<IteratorResult<F, undefined>>
  /** Ends the subscription like `return`, and rejects with `error`. */
  throw(error?: unknown): Promise<IteratorResult<F, undefined>>
  [Symbol.asyncIterator](): Subscription<F>
  [Symbol.asyncDispose](): Promise<void>
  /** The same stream in non-empty arrays of all that is ready, at most 256 frames each. */
  batches(): FrameBatches<F>
  /** Live events that were not read yet; neither replayed events nor control frames count. */
  readonly queued: number
  readonly queuedBytes: number
  /**
   * The id of the last event that was handed out. At first the cursor; without one the bus's last id, and with `from` the id
   * before the first replayed event.
   */
  readonly lastDeliveredId: number
  /** Every event up to this id was handed out, filtered, or announced as gone: resuming from here leaves no gap. */
  readonly position: number
  /** The epoch of the frame last handed out; at first that of the cursor, or the bus's. */
  readonly epoch: string
  /** Nothing more will be pushed; what is queued may still be read. */
  readonly closed: boolean
  /** It was closed because its queue was full. The last frame, `client_evicted`, says so. */
  readonly evicted: boolean
  /** For adapters: its queue was full, and what follows is still in the ring. */
  readonly isBehind: boolean
  /** For adapters: it hands out retained events, and so keeps them alive. */
  readonly isReplaying: boolean
  /** For adapters: ends it as a full queue does, with `client_evicted` after what is queued. */
  evict(): void
  /** For adapters: the next frame without waiting, or undefined. What is not taken stays in the queue, and counts. */
  tryNext(): F | undefined
  /**
   * For adapters: `next()` without a promise. The callback runs within the publish that brings the frame, so it must be
   * short and must not throw.
   */
  receive(resolve: (result: IteratorResult<F, undefined>) => void, reject: (error: unknown) => void): void
  /** For adapters: the JSON that is kept with a frame of this subscription, also where bus and adapter are of two bundles. */
  keptOf(frame: F): Kept
  /**
   * For adapters: calls back when the bus closes, even if this subscription has ended. `hadEnded`: the bus had ended before, and
   * whoever reads to the end has all of its events. Returns a function that withdraws the callback.
   */
  onBusClose(callback: (hadEnded: boolean) => void): () => void
  /**
   * For `BusRegistry`: calls back now, when the first subscriber comes, when the last one leaves, and with each event that
   * nobody is subscribed for; each time with whether there are subscribers.
   */
  onBusUse(callback: (isSubscribed: boolean) => void): void
  /**
   * For `createProjection`: calls back with each event before any subscriber has it, and with the resync frame of a bus that has
   * lost some. Takes no slot. The callback must not throw. Returns a function that withdraws it.
   */
  onBusEvent(callback: (frame: BusEvent | StateResyncRequired) => void): () => void
  /** For adapters: hands a diagnostic to the bus's `onDiagnostic`. */
  report(diagnostic: Diagnostic): void
  /** For adapters that count their own readers. Reports and throws as `subscribe` does if `count` has reached `maxSubscribers`. */
  checkSubscriberLimit?(count: number): void
}

export interface CloseOptions {
  /** `true`, the default: what is queued may still be read. `false` drops it. */
  drain?: boolean | undefined
}

/** The part of a bus that adapters use. Every `EventBus<X>` is assignable, and so is a bus on another backend, as on Redis. */
export interface BusLike {
  readonly epoch: string
  readonly lastEventId: number
  readonly earliestAvailableId: number
  /**
   * For `createProjection`, and only on a bus whose events outlive its process: the last event that the epoch has taken over from
   * an earlier one, or 0.
   */
  readonly inheritedId?: number | undefined
  readonly ended: boolean
  readonly closed: boolean
  /** For `createProjection`: resolves when the bus has compared itself with the log that it shares with others. */
  catchUp?(): Promise<void>
  subscribe(options?: SubscribeOptions): Subscription<Frame>
  publish(input: PublishInput): BusEvent | undefined | Promise<BusEvent | undefined>
  end(): void | Promise<void>
  close(options?: CloseOptions): void | Promise<void>
}

/** The events of a bus, as its event map types them. */
export type EventIn<Bus extends BusLike> =
  ReturnType<Bus['subscribe']> extends Subscription<infer F> ? Extract<F, BusEvent> : BusEvent
