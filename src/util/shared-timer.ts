import { after } from './timer.ts'

/** A timer that is later than this is taken to be lost. */
const LOST_MS = 1000

/**
 * A timer that unrelated buses share. It may be dropped without notice: with the fake clock of a test, or with the request that started
 * it on Cloudflare Workers. So each caller starts it again instead of relying on an earlier one.
 */
export class SharedTimer {
  readonly #clock: () => number
  readonly #callback: () => void
  #pending: { readonly dueAt: number; readonly startedBy: unknown; cancel(): void } | undefined

  constructor(clock: () => number, callback: () => void) {
    this.#clock = clock
    this.#callback = callback
  }

  /** Calls back after `ms` milliseconds, or earlier if it was going to anyway. */
  fireWithin(ms: number): void {
    const time = this.#clock()
    const leftMs = this.#pending?.startedBy === setTimeout ? this.#pending.dueAt - time : Infinity
    // Frequent callers would otherwise keep a timer that is due from ever firing.
    if (leftMs <= 0 && leftMs > -LOST_MS) return
    this.stop()
    const delayMs = Math.max(0, Math.min(ms, leftMs))
    const cancel = after(Math.ceil(delayMs), () => {
      this.#pending = undefined
      this.#callback()
    })
    this.#pending = { dueAt: time + delayMs, startedBy: setTimeout, cancel }
  }

  stop(): void {
    this.#pending?.cancel()
    this.#pending = undefined
  }
}
