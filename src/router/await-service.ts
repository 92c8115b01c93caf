/*
 * Request and reply. A wait is prepared before the request is published, so that no reply comes too early.
 *
 * Waits for the same system and type share one subscription of the bus, which ends with the last of them.
 */

import { SubscriptionReader } from '../core/subscription-reader.ts'
import type { BusEvent, BusLike, Subscription } from '../index.ts'
import { checkBus } from '../util/check.ts'
import { dispose } from '../util/dispose.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { runSoon } from '../util/run-soon.ts'
import { stoppedError } from './errors.ts'
import { listen, onEnd } from './listen.ts'
import { parseEventPattern, patternFilter } from './match-events.ts'
import type { EventIn, Matched } from './matched.ts'
import type { PatternSegment } from './pattern.ts'
import { type Reply, Waiter } from './waiter.ts'

export interface AwaitOptions<Bus extends BusLike = BusLike, Type extends string = string> {
  /** A pattern for `system`. If omitted, the system is not checked. */
  readonly system?: string | undefined
  /** A pattern. */
  readonly type: Type
  readonly path?: string | undefined
  /**
   * Also finds a reply among the events that the bus retains after this ID; 0 = all of them. An ID above the bus's last one
   * is from another epoch, and also means all. Default: only events that are published from now on.
   */
  readonly since?: number | undefined
  readonly where?: ((event: Matched<EventIn<Bus>, Type>) => boolean) | undefined
  readonly timeoutMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

const AWAIT_RULES = {
  system: { type: 'string' },
  type: { type: 'string', required: true },
  path: { type: 'string' },
  since: { type: 'number', min: 0, max: Number.MAX_SAFE_INTEGER },
  where: { type: 'function' },
  timeoutMs: { type: 'number', default: 30_000, min: 0 },
  signal: { type: 'AbortSignal' },
} as const satisfies OptionRules<AwaitOptions>

/** A wait in progress. */
export interface ReplyWaiter<Event extends BusEvent = BusEvent> {
  /**
   * Resolves with the reply. Rejects with `AwaitTimeoutError` (code `await_timeout`), with an `AbortError` (code `aborted`),
   * with an error of the code `stopped` when the waiter, its service or its bus has ended, or with what `where` threw. Never
   * an unhandled rejection.
   */
  wait(): Promise<Reply<Event>>
  /** Ends the wait and frees what it holds. If there was no reply yet, `wait()` rejects with `code: 'stopped'`. */
  close(): void
  [Symbol.dispose](): void
}

export class AwaitService<Bus extends BusLike = BusLike> {
  readonly #bus: BusLike
  /** By their patterns. */
  readonly #groups = new Map<string, WaiterGroup>()
  /** Waiters that still look through what the bus retains. They join a group afterwards. */
  readonly #searching = new Set<Waiter>()
  #isStopped = false

  /** Does not subscribe until the first wait. */
  constructor(bus: Bus) {
    this.#bus = checkBus(bus)
  }

  /**
   * Starts listening for a reply. Call this first, publish the request, then await `wait()` on the result.
   *
   * The first matching event is the reply, and one event can resolve several waits. Throws a `TypeError` or
   * `RangeError` for an invalid option, the bus's error at `maxSubscribers`, and `code: 'stopped'` after `stop()`.
   * Nothing is registered if it throws.
   */
  prepare<const Type extends string>(
    options: AwaitOptions<Bus, Type>,
  ): ReplyWaiter<Matched<EventIn<Bus>, Type>> {
    const checked = readOptions(options as AwaitOptions<Bus>, AWAIT_RULES)
    const { system, type, since } = checked
    const pattern = parseEventPattern({ system, type })
    if (this.#isStopped) throw stoppedError('the service')
    const waiter = new Waiter(this.#bus, checked)
    // Its signal had aborted.
    if (waiter.hasEnded) return waiter
    const join = () => this.#groupFor(JSON.stringify([system, type]), pattern).add(waiter)
    try {
      if (since === undefined) join()
      else this.#search(waiter, since, pattern, join)
    } catch (error) {
      waiter.close()
      throw error
    }
    return waiter
  }

  /** Combines `prepare` and `wait()`, for events that need no request. Rejects instead of throwing. */
  await<const Type extends string>(
    options: AwaitOptions<Bus, Type>,
  ): Promise<Reply<Matched<EventIn<Bus>, Type>>> {
    // Not an async function: that would make a promise of its own, whose rejection nobody might handle.
    try {
      return this.prepare(options).wait()
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** Ends every wait with `code: 'stopped'`. The service cannot be used again. */
  stop(): void {
    this.#isStopped = true
    for (const group of this.#groups.values()) group.stop('the service')
    for (const waiter of this.#searching) waiter.fail(stoppedError('the service'))
  }

  [dispose](): void {
    this.stop()
  }

  #groupFor(key: string, pattern: readonly PatternSegment[]): WaiterGroup {
    let group = this.#groups.get(key)
    if (!group) {
      group = new WaiterGroup(this.#bus, pattern, () => this.#groups.delete(key))
      this.#groups.set(key, group)
    }
    return group
  }

  /**
   * Offers the waiter what the bus retains, by a subscription of its own, and then what was published meanwhile. If the reply
   * was not among that, calls `join`, in the same turn, so that nothing comes between the two.
   */
  #search(waiter: Waiter, since: number, pattern: readonly PatternSegment[], join: () => void): void {
    const options = { lastEventId: since, filter: patternFilter(pattern), warnings: false } as const
    const subscription = this.#bus.subscribe({ ...options, onEvicted: 'resume' })
    this.#searching.add(waiter)
    let hasReplayed = false
    const search = () => {
      for (let frame = reader.next(); frame; frame = reader.next()) {
        if (frame.id !== undefined) waiter.offer(frame)
        else if (frame.type === 'replay_complete') hasReplayed = true
      }
      if (reader.error) waiter.fail(reader.error)
      // A bus on Redis may have more that is not here yet.
      const hasReadAll = hasReplayed && reader.position >= this.#bus.lastEventId
      const isOver = hasReadAll || reader.hasEnded || waiter.hasEnded
      if (!isOver || !this.#searching.delete(waiter)) return
      reader.close()
      if (!waiter.hasEnded) join()
    }
    const reader = new SubscriptionReader(subscription, () => runSoon(search))
    waiter.onEnd(() => reader.close())
    search()
  }
}

/** Waiters for the same system and type, which share a subscription. */
class WaiterGroup {
  readonly #byPath = new Map<string | undefined, Set<Waiter>>()
  readonly #subscription: Subscription
  readonly #onEmpty: () => void

  /** `onEmpty` is called when the last waiter has left. The group must not be used any more then. */
  constructor(bus: BusLike, pattern: readonly PatternSegment[], onEmpty: () => void) {
    this.#onEmpty = onEmpty
    this.#subscription = listen(bus, pattern, (event) => {
      this.#offer(event, event.path)
      if (event.path !== undefined) this.#offer(event, undefined)
    })
    onEnd(this.#subscription, (error) => this.stop('the bus', error))
  }

  add(waiter: Waiter): void {
    const { path } = waiter
    const waiters = this.#byPath.get(path) ?? new Set()
    this.#byPath.set(path, waiters.add(waiter))
    waiter.onEnd(() => {
      waiters.delete(waiter)
      if (waiters.size === 0) this.#byPath.delete(path)
      if (this.#byPath.size > 0) return
      this.#onEmpty()
      void this.#subscription.return()
    })
    if (this.#subscription.closed) waiter.fail(stoppedError('the bus'))
  }

  /** Fails all waiters, because the service or the bus is over. */
  stop(what: string, error?: unknown): void {
    for (const waiters of this.#byPath.values()) {
      for (const waiter of waiters) waiter.fail(error ?? stoppedError(what))
    }
  }

  #offer(event: BusEvent, path: string | undefined): void {
    for (const waiter of this.#byPath.get(path) ?? []) waiter.offerLive(event)
  }
}
