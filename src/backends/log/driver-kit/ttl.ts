/* The option `ttlMs`, for drivers whose logs expire unless an open bus renews them. */

import type { AsyncContext } from '../../../util/async-context.ts'
import { after, settlesWithin } from '../../../util/timer.ts'
import { inBackground } from './background.ts'

/** A renewal may come late. */
const MIN_TTL_MS = 3000
/** So that one renewal may fail, and the next may be late. */
const RENEWALS_PER_TTL = 3
/** How long `stop` waits for a server that is silent. */
const LAST_RENEWAL_MS = 1000

export const TTL_RULE = { type: 'number', default: 0, min: 0 } as const

/** Returns 0 for a log that never expires. */
export function effectiveTtl(ttlMs: number): number {
  // Servers have no `Infinity`, nor times that are longer than their clock.
  return ttlMs === 0 || ttlMs > Number.MAX_SAFE_INTEGER ? 0 : Math.max(ttlMs, MIN_TTL_MS)
}

/** Keeps the log of an open bus from expiring. Failures are ignored: after an outage, the next sync renews the log. */
export class Renewals {
  #ttlMs: number
  #isStopped = false
  readonly #renew: (isLast: boolean) => Promise<unknown>
  readonly #context: AsyncContext
  #cancel: (() => void) | undefined

  constructor(ttlMs: number, renew: (isLast: boolean) => Promise<unknown>, context = inBackground) {
    this.#context = context
    this.#ttlMs = ttlMs
    this.#renew = renew
  }

  /** Returns whether this call has started them. */
  start(): boolean {
    if (this.#ttlMs === 0 || this.#cancel || this.#isStopped) return false
    this.#context(() => this.#renewLater())
    return true
  }

  get ttlMs(): number {
    return this.#ttlMs
  }

  /**
   * For a bus without a time to live, which has found that its log expires. The renewals keep the time that was left. They change only
   * if far less is left later, as after another bus has set a shorter time. Returns whether this call has started or changed them.
   */
  adopt(msLeft: number): boolean {
    const ttlMs = Math.max(msLeft, MIN_TTL_MS)
    if (this.#isStopped || (this.#cancel && 2 * ttlMs > this.#ttlMs)) return false
    this.#cancel?.()
    this.#ttlMs = ttlMs
    this.#context(() => this.#renewLater())
    return true
  }

  /** Renews once more, so that the time to live counts from now. */
  async stop(): Promise<void> {
    const wasStarted = this.#cancel !== undefined
    this.#cancel?.()
    // A sync in flight must not start the renewals again.
    this.#isStopped = true
    if (wasStarted) await settlesWithin(LAST_RENEWAL_MS, this.#renewNow(true))
  }

  #renewLater(): void {
    this.#cancel = after(Math.floor(this.#ttlMs / RENEWALS_PER_TTL), () => {
      void this.#renewNow(false)
      this.#renewLater()
    })
  }

  #renewNow(isLast: boolean): Promise<unknown> {
    return this.#renew(isLast).catch(() => {})
  }
}
