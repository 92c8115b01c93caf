/* From the name of a channel to its source and its bus, either of which may be a promise. */

import type { BusLike } from '../../../core/api/bus-like.ts'
import type { AsyncContext } from '../../../util/async-context.ts'
import { callSafely } from '../../../util/call-safely.ts'
import { checkBus, isThenable } from '../../../util/check.ts'
import { createError, invalidArgument } from '../../../util/errors.ts'
import { onSettled } from '../../../util/on-settled.ts'
import { after } from '../../../util/timer.ts'
import type { EndReason } from '../../stream/byte-pump.ts'
import { printIfOutage } from '../../stream/print-outage.ts'
import type { ChannelEndpoint, ChannelResolver, ChannelSource } from './channel-options.ts'

const RESOLVE_TIMEOUT_MS = 10_000

type ResolverResult = Awaited<ReturnType<ChannelResolver>>

/** Promises of buses whose failure needs no further report. Many channels may have waited for the same one. */
const watchedBuses = /* @__PURE__ */ new WeakSet<object>()

/** Gets one of these calls, unless the resolution is canceled first. */
export interface ResolutionHandler {
  /** Takes over the duty to call `onClose` of the source, unless it throws. */
  open(bus: BusLike, source: ChannelSource): void
  refuse(): void
  fail(error: unknown): void
}

/** Sees to it that every source that the resolver returns gets its `onClose`, also one that comes too late to be opened. */
export class Resolution {
  readonly #context: AsyncContext
  readonly #handler: ResolutionHandler
  /** What the resolver has returned, until the handler has taken it over. */
  #result: ReturnType<ChannelResolver>
  #cancelReason: EndReason | undefined
  #stopWaiting: (() => void) | undefined
  #cancelTimeout: (() => void) | undefined

  constructor(context: AsyncContext, handler: ResolutionHandler) {
    this.#context = context
    this.#handler = handler
  }

  /** Calls the handler synchronously if nothing is a promise. Never throws. */
  start(resolve: ChannelEndpoint['resolve'], name: string): void {
    this.#attempt(() => {
      this.#result = resolve(name)
      this.#await(this.#result, (result) => this.#onResult(result))
    })
  }

  /** Stops waiting. A promise that is still pending then holds nothing of the response. */
  cancel(reason: EndReason): void {
    const result = this.#result
    this.#cancelReason = reason
    this.#result = undefined
    this.#stopWaiting?.()
    this.#cancelTimeout?.()
    discard(result, reason, this.#context)
  }

  #onResult(source: ResolverResult): void {
    this.#result = source
    if (source === undefined || source === null || source === false) this.#handler.refuse()
    else if (source.bus === undefined) throw invalidArgument('the resolver must return { bus } or undefined')
    else this.#await(source.bus, (bus) => this.#open(checkBus(bus), source))
  }

  #open(bus: BusLike, source: ChannelSource): void {
    this.#cancelTimeout?.()
    this.#result = undefined
    try {
      this.#handler.open(bus, source)
    } catch (error) {
      discard(source, 'error', this.#context)
      throw error
    }
  }

  #await<T>(value: T | PromiseLike<T>, next: (value: T) => void): void {
    // The resolver is user code, and may have ended the response.
    if (this.#cancelReason) this.cancel(this.#cancelReason)
    else if (!isThenable(value)) next(value)
    else {
      this.#cancelTimeout ??= after(RESOLVE_TIMEOUT_MS, () => this.#handler.fail(timeoutError()))
      this.#stopWaiting = onSettled(
        value,
        (settled) => this.#attempt(() => next(settled)),
        (error) => {
          // A query builder would run again if it were awaited again.
          if (this.#result === value) this.#result = undefined
          else watchedBuses.add(value)
          this.#handler.fail(error)
        },
      )
    }
  }

  #attempt(step: () => void): void {
    try {
      this.#context(step)
    } catch (error) {
      this.#handler.fail(error)
    }
  }
}

function timeoutError(): Error {
  return createError('resolver_timeout', `the resolver took more than ${RESOLVE_TIMEOUT_MS} ms`)
}

/** Closes a source that will not be opened, as soon as the resolver has returned it. */
function discard(result: ReturnType<ChannelResolver>, reason: EndReason, context: AsyncContext): void {
  if (isThenable(result)) onSettled(result, (source) => discard(source, reason, context), printIfOutage)
  else if (result) {
    const closed = { reason, frames: 0, bytes: 0, lastId: undefined }
    callSafely(() => context(() => result.onClose?.(closed)), 'onClose')
    // Nobody waits for the bus, so its failure would be an unhandled rejection.
    if (!isThenable(result.bus) || watchedBuses.has(result.bus)) return
    watchedBuses.add(result.bus)
    onSettled(result.bus, ignore, printIfOutage)
  }
}

function ignore(): void {}
