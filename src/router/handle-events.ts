/**
 * A handler for the events that match: one subscriber of the bus, which calls the handler for one event after the other, or
 * for up to `concurrency` at a time.
 *
 * While no further call may start, events wait in the subscription: first in its queue, and from there on in the ring of the
 * bus.
 */

import type { BusEvent, BusLike, StateResyncRequired } from '../index.ts'
import { afterTurn } from '../internal/after-turn.ts'
import { check, checkBus, option } from '../internal/check.ts'
import { asyncDispose } from '../internal/dispose.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../internal/misspelled-options.ts'
import { onAbort } from '../internal/on-abort.ts'
import { runSoon } from '../internal/run-soon.ts'
import { SubscriptionReader } from '../internal/subscription-reader.ts'
import { now } from '../internal/timer.ts'
import { FIRST_TICKET, HandlerCall, type HandlerContext, HandlerGroup } from './handler-group.ts'
import { type EventPattern, parseEventPattern, patternFilter } from './match-events.ts'
import type { EventIn, Matched } from './matched.ts'

/** Events that are gone before a handler got them: the ids `from` to `to`, both included. */
export interface Gap {
  readonly from: number
  readonly to: number
}

/** The source of an error: the handler's event if there is one, and the pattern as it was given. */
export interface ErrorSource {
  readonly event?: BusEvent
  readonly pattern: string | EventPattern
}

export interface HandleEventsOptions<Type extends string = string> extends EventPattern<Type> {
  /** Starts after this id, with what the bus retains. Default: only events that are published from now on. */
  readonly lastEventId?: number | undefined
  /**
   * The epoch that `lastEventId` belongs to. On a bus of another epoch a gap is reported, and the handler gets everything that
   * the bus retains. Without it, a `lastEventId` that is not above the bus's last id is taken as one of this epoch.
   */
  readonly epoch?: string | undefined
  /** Closes the subscriber. */
  readonly signal?: AbortSignal | undefined
  /**
   * Calls of the handler that may run at the same time, default 1; `Infinity` = any number. They start in order.
   *
   * A handler that waits for another event of its own kind needs more than 1, as a job that starts smaller jobs and awaits
   * them. With 1, the event that it waits for is not handled before its own call is over.
   */
  readonly concurrency?: number | undefined
  /** Names the subscriber in the bus's `stats()` and diagnostics. */
  readonly label?: string | undefined
  /**
   * Gets what the handler threw or rejected with, and gaps if there is no `onGap` (an error with `code: 'gap'`, `from` and
   * `to`). Default: the bus's `onDiagnostic` gets a `callback_error`, as it does for what `onError` throws.
   */
  readonly onError?: ((error: unknown, source: ErrorSource) => unknown) | undefined
  /**
   * Called when events are gone before the handler got them. Whether they matched is not known. After an epoch reset these
   * are ids of the new epoch, and `to` is below `from` if none of them is gone; what was left of the old epoch is lost in any
   * case.
   */
  readonly onGap?: ((gap: Gap) => unknown) | undefined
}

const HANDLE_OPTIONS: OptionNames<HandleEventsOptions> = {
  system: true,
  type: true,
  path: true,
  lastEventId: true,
  epoch: true,
  signal: true,
  concurrency: true,
  label: true,
  onError: true,
  onGap: true,
}

export type Handler<Event> = (event: Event, context: HandlerContext) => unknown

/** Closes a handler, and shows how far it has come. */
export interface HandlerSubscription {
  /**
   * No call of the handler starts any more, and what waits is dropped. Resolves when the calls under way have finished.
   * Called by the handler itself before its first `await`, it does not wait for that call. Never rejects, and may be called
   * again.
   */
  readonly close: () => Promise<void>
  /** Every event up to this id was handled, or did not match. Use it as `lastEventId` to go on another time. */
  readonly position: number
  /**
   * No call of the handler starts any more: it was closed, or its bus is over and it has had the last event. True from the
   * start on a bus that was closed before.
   */
  readonly closed: boolean
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * Calls `handler` for every event that matches, never within `publish` but right after the code that published. If it returns
 * a promise, the next event waits for that. If it throws or rejects, the error is reported, and the next event comes all the
 * same.
 *
 * Timers and sockets have their turn every 10 ms or so, however many events there are. A slow handler delays nobody else. It
 * is never evicted: events wait for it in the bus's queue and then in its ring, and what has left the ring before its turn is
 * reported as a gap. The subscriber ends with `close`, with its signal, and after the last event of a bus that ends.
 *
 * With an aborted signal, or on a closed bus, the handle is `closed` from the start. Throws `TypeError` or `RangeError`
 * naming a bad option, and what the bus throws at `maxSubscribers`.
 */
export function handleEvents<Bus extends BusLike, const Type extends string = string>(
  bus: Bus,
  options: HandleEventsOptions<Type>,
  handler: Handler<Matched<EventIn<Bus>, Type>>,
): HandlerSubscription {
  checkBus(bus)
  warnOfMisspelledOptions(options, HANDLE_OPTIONS)
  const { system, type, path } = check('options', options, 'object')
  const subscriber = new Subscriber(bus, { system, type, path }, options, handler, new HandlerGroup())
  const close = () => subscriber.close()
  return {
    close,
    get position() {
      return subscriber.position
    },
    get closed() {
      return subscriber.isClosed
    },
    [asyncDispose]: close,
  }
}

/** @deprecated Use {@link handleEvents}, which is the same function. */
export const subscribe: typeof handleEvents = handleEvents

/** @deprecated Use {@link HandleEventsOptions}. */
export type SubscribeHandlerOptions<Type extends string = string> = HandleEventsOptions<Type>

type SubscriberOptions = Omit<HandleEventsOptions, keyof EventPattern>

/**
 * A handler pauses after `CALLS_BETWEEN_PAUSES`. Other handlers get a turn then, and so do timers and sockets if their last
 * turn is `MS_BETWEEN_TURNS` ago. Handlers run in microtasks, which come before those, so that two handlers that answer each
 * other would never let a timer run.
 */
const CALLS_BETWEEN_PAUSES = 64
const MS_BETWEEN_TURNS = 10

export class Subscriber {
  /** Calls that have not finished, oldest first. */
  readonly #calls = new Set<HandlerCall>()
  readonly #group: HandlerGroup
  readonly #pattern: string | EventPattern
  readonly #handler: Handler<never>
  readonly #concurrency: number
  readonly #onError: SubscriberOptions['onError']
  readonly #onGap: SubscriberOptions['onGap']
  readonly #reader: SubscriptionReader
  readonly #forgetSignal: (() => void) | undefined
  #controller: AbortController | undefined
  /**
   * The event whose handler has not returned yet, or 0. Only its id: a reference to the call, which is new while this object
   * is old, would slow down the garbage collector, and a delivery by a quarter.
   */
  #callingId = 0
  #callsSincePause = 0
  #lastTurnAt = now()
  #isScheduled = false
  #isClosed = false

  /** Subscribes, and throws what that throws. The handler is not called before the caller's code is over. */
  constructor(
    bus: BusLike,
    pattern: string | EventPattern,
    options: SubscriberOptions,
    handler: Handler<never>,
    group: HandlerGroup,
  ) {
    this.#pattern = pattern
    this.#handler = check('handler', handler, 'function')
    this.#concurrency = option(options, 'concurrency', 'number', 1)
    this.#onError = option(options, 'onError', 'function')
    this.#onGap = option(options, 'onGap', 'function')
    this.#group = group
    const { lastEventId, epoch, label, signal } = options
    const patterns =
      typeof pattern === 'string' ? { type: pattern } : check('pattern', pattern, 'string or object')
    const filter = patternFilter(parseEventPattern(patterns))
    const subscription = bus.subscribe({
      lastEventId,
      epoch,
      label,
      signal,
      filter,
      warnings: false,
      onEvicted: 'resume',
    })
    this.#reader = new SubscriptionReader(subscription, () => this.#schedule())
    group.subscribers.add(this)
    this.#forgetSignal = onAbort(signal, () => this.end())
    // A bus that has ended still replays. One that was closed does not.
    if (bus.closed || (bus.ended && lastEventId === undefined)) this.end()
    else this.#schedule()
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.#isClosed) this.#controller.abort()
    return this.#controller.signal
  }

  get position(): number {
    let { position } = this.#reader
    // All of them: the oldest may be of an earlier epoch, with a higher id.
    for (const { event } of this.#calls) position = Math.min(position, event.id - 1)
    return this.#callingId > 0 ? Math.min(position, this.#callingId - 1) : position
  }

  close(caller?: HandlerCall): Promise<void> {
    this.end()
    if (!caller && this.#callingId > 0) this.#group.isCurrentWaiting = true
    return this.#group.waitFor(this.#calls, caller)
  }

  /** Frees the slot and everything else. No call starts any more; those under way go on. */
  end(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#group.subscribers.delete(this)
    // Not `reader.close()`, which would forget an event that has arrived. The position must stay below that.
    void this.#reader.subscription.return()
    this.#forgetSignal?.()
    this.#controller?.abort()
  }

  #schedule(): void {
    if (!this.#isScheduled) runSoon(this.#work)
    this.#isScheduled = true
  }

  #pause(): void {
    const time = now()
    this.#callsSincePause = 0
    this.#isScheduled = true
    if (time - this.#lastTurnAt < MS_BETWEEN_TURNS) runSoon(this.#work)
    else {
      this.#lastTurnAt = time
      afterTurn(this.#work)
    }
  }

  /** Calls the handler for the events that are there. */
  readonly #work = () => {
    this.#isScheduled = false
    while (!this.#isClosed && this.#calls.size < this.#concurrency) {
      if (this.#callsSincePause === CALLS_BETWEEN_PAUSES) return this.#pause()
      const frame = this.#reader.next()
      if (!frame) break
      if (frame.id !== undefined) this.#call(frame)
      else if (frame.type === 'state_resync_required') this.#reportGap(frame as StateResyncRequired)
    }
    if (!this.#reader.hasEnded || this.#isClosed) return
    if (this.#reader.error !== undefined) this.#reportError(this.#reader.error)
    this.end()
  }

  #call(event: BusEvent): void {
    const call = new HandlerCall(this, event)
    this.#callsSincePause++
    this.#callingId = event.id
    this.#group.isCurrentWaiting = false
    try {
      const result = this.#handler(event as never, call)
      if (typeof (result as PromiseLike<unknown> | undefined)?.then === 'function') {
        call.finished = this.#finish(call, result)
      }
    } catch (error) {
      this.#reportError(error, event)
    }
    this.#callingId = 0
  }

  async #finish(call: HandlerCall, result: unknown): Promise<void> {
    if (this.#group.isCurrentWaiting) call.ticket ??= FIRST_TICKET
    this.#calls.add(call)
    this.#group.calls.add(call)
    try {
      await result
    } catch (error) {
      this.#reportError(error, call.event)
    }
    this.#calls.delete(call)
    this.#group.calls.delete(call)
    if (!this.#isScheduled) this.#work()
  }

  #reportGap({ data }: StateResyncRequired): void {
    const { reason, lastDeliveredId = 0, earliestAvailableId } = data
    const gap = { from: reason === 'epoch_reset' ? 1 : lastDeliveredId + 1, to: earliestAvailableId - 1 }
    if (this.#onGap) void this.#callUser(() => this.#onGap?.(gap))
    else
      this.#reportError(
        Object.assign(new Error('missed events are no longer retained'), { code: 'gap', ...gap }),
      )
  }

  #reportError(error: unknown, event?: BusEvent): void {
    const source = { ...(event && { event }), pattern: this.#pattern }
    void this.#callUser(() => {
      if (!this.#onError) throw error
      return this.#onError(error, source)
    })
  }

  /** Calls a user's callback. What it throws or rejects with goes to the bus's owner. */
  async #callUser(callback: () => unknown): Promise<void> {
    try {
      await callback()
    } catch (error) {
      this.#reader.subscription.report({ type: 'callback_error', error })
    }
  }
}
