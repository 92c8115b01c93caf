/* Several handlers that are added, removed and stopped together. */

import type { BusLike } from '../index.ts'
import { bindContext } from '../util/async-context.ts'
import { check, checkBus, wrongType } from '../util/check.ts'
import { asyncDispose } from '../util/dispose.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { stoppedError } from './errors.ts'
import { type ErrorSource, Subscriber } from './handle-events.ts'
import { type HandlerContext, HandlerGroup } from './handler-group.ts'
import type { EventPattern } from './match-events.ts'
import type { EventIn, Matched } from './matched.ts'

/** A pattern for the type, or one for each of system, type and path. */
export type RoutePattern = string | EventPattern

/** The type that a pattern asks for. */
type TypeOf<Pattern> = Pattern extends { readonly type?: infer Type } ? Type : Pattern

export interface RouteHandler<Event = never, Pattern extends RoutePattern = RoutePattern> {
  readonly pattern: Pattern
  /** Calls of this handler that may run at the same time. Default: the router's `concurrency`. */
  readonly concurrency?: number | undefined
  handle(event: Event, context: HandlerContext): unknown
}

/** Only the optional ones: a handler is often an object with state of its own, such as `handled`. */
const HANDLER_RULES = {
  concurrency: { type: 'number' },
} as const satisfies OptionRules<Omit<RouteHandler, 'pattern' | 'handle'>>

/** A handler for a pattern, typed by the events that the bus has for it. */
export type HandlerFor<Bus extends BusLike, Pattern extends RoutePattern> = RouteHandler<
  Matched<EventIn<Bus>, TypeOf<Pattern>>,
  Pattern
>

export interface RouterOptions<Bus extends BusLike, Patterns extends readonly RoutePattern[]> {
  readonly handlers: { readonly [Index in keyof Patterns]: HandlerFor<Bus, Patterns[Index]> }
  /**
   * Maximum concurrent calls per handler, started in order. Default: 1; `Infinity` for no limit.
   *
   * Use more than 1 if a handler waits for an event that it must also handle, such as a job that awaits subjobs. With
   * 1, that event is not handled until the waiting call finishes.
   */
  readonly concurrency?: number | undefined
  /** Names the handlers' subscribers in the bus's `stats()` and diagnostics. */
  readonly label?: string | undefined
  /** Stops the router. */
  readonly signal?: AbortSignal | undefined
  /** Gets what a handler threw or rejected with, and gaps. Default: the bus's `onDiagnostic` gets a `callback_error`. */
  readonly onError?: ((error: unknown, source: ErrorSource) => unknown) | undefined
}

const ROUTER_RULES = {
  handlers: {},
  concurrency: { type: 'number' },
  label: { type: 'string' },
  signal: { type: 'AbortSignal' },
  onError: { type: 'function' },
} as const satisfies OptionRules<RouterOptions<BusLike, []>>

/** The options that apply to every handler of a router. */
type SharedOptions = Omit<RouterOptions<BusLike, []>, 'handlers'>

/** Created by `startRouter`. */
export class EventRouter<Bus extends BusLike = BusLike> {
  readonly #bus: Bus
  readonly #options: SharedOptions
  /** The last subscriber of each handler, also if it was closed: a call may still be under way. */
  readonly #subscribers = new WeakMap<object, Subscriber>()
  readonly #group = new HandlerGroup()
  #isStopped = false

  constructor(bus: Bus, options: SharedOptions) {
    this.#bus = bus
    this.#options = options
  }

  /** True after `stop`, or once the bus has ended and every handler has received the last event. */
  get closed(): boolean {
    const { aborted = false } = this.#options.signal ?? {}
    return this.#isStopped || aborted || (this.#bus.ended && this.#group.subscribers.size === 0)
  }

  /**
   * Subscribes a handler to the events that are published from now on. Does nothing for a handler that is subscribed.
   *
   * A handler that was removed may be added again while a call of it still runs. Both may then run at the same time, and
   * `remove` waits for the newer one only; `stop()` waits for both. Throws `TypeError` for an invalid pattern, the bus's error
   * at `maxSubscribers`, and an error with `code: 'stopped'` after `stop()`.
   */
  add<const Pattern extends RoutePattern>(handler: HandlerFor<Bus, Pattern>): void {
    if (this.#isStopped || this.#options.signal?.aborted) throw stoppedError('the router')
    const subscriber = this.#subscribers.get(check('handler', handler, 'object'))
    if (subscriber && this.#group.subscribers.has(subscriber)) return
    const { concurrency = this.#options.concurrency } = readOptions(handler, HANDLER_RULES)
    const { pattern, handle } = handler
    check('handle', handle, 'function')
    const options = { ...this.#options, concurrency }
    const call = (event: never, context: HandlerContext) => handler.handle(event, context)
    this.#subscribers.set(handler, new Subscriber(this.#bus, pattern, options, call, this.#group))
  }

  /**
   * Removes a handler. Resolves when its running calls finish, even if it was already removed. If the handler calls
   * this before its first `await`, that call is not awaited.
   */
  async remove(handler: object): Promise<void> {
    await this.#subscribers.get(handler)?.close()
  }

  /**
   * Stops all handlers permanently and discards queued events. Every call to `stop()` resolves when running handlers
   * finish. If a handler calls this before its first `await`, that call is not awaited.
   */
  stop(): Promise<void> {
    this.#isStopped = true
    for (const subscriber of this.#group.subscribers) subscriber.end()
    // If a handler calls this. Otherwise it has no effect.
    this.#group.isCurrentWaiting = true
    return this.#group.waitFor(this.#group.calls)
  }

  /** `stop()`. */
  [asyncDispose](): Promise<void> {
    return this.stop()
  }
}

/**
 * Subscribes each handler to the events that are published from now on. Each gets its events in order, and none waits for
 * another. With an aborted signal the router is stopped from the start. Throws what `add` throws, and `TypeError` naming a
 * bad option; then no handler is subscribed.
 */
export function startRouter<Bus extends BusLike, const Patterns extends readonly RoutePattern[]>(
  bus: Bus,
  options: RouterOptions<Bus, Patterns>,
): EventRouter<Bus> {
  checkBus(bus)
  const { handlers, concurrency, label, signal, onError } = readOptions(options, ROUTER_RULES)
  if (!Array.isArray(handlers)) throw wrongType('handlers', 'an array', handlers)
  const router = new EventRouter(bus, { concurrency, label, signal, onError: bindContext(onError) })
  try {
    if (!signal?.aborted) for (const handler of handlers) router.add(handler)
  } catch (error) {
    void router.stop()
    throw error
  }
  return router
}
