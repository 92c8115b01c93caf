import { after, now } from './timer.ts'

/**
 * Calls back when `timeoutMs` have passed since the last `expectProgress`, unless it was paused or stopped meanwhile.
 *
 * `expectProgress` and `pause` are cheap enough to call for every message: they leave a running timer alone, and when that fires,
 * it is set again for the time that is left. The timer does not keep the process alive.
 */
export class Watchdog {
  readonly #timeoutMs: number
  readonly #onTimeout: () => void
  /** Undefined while paused. */
  #waitingSince: number | undefined
  #cancelTimer: (() => void) | undefined

  /** With a timeout of `Infinity`, it never calls back. */
  constructor(timeoutMs: number, onTimeout: () => void) {
    this.#timeoutMs = timeoutMs
    this.#onTimeout = onTimeout
  }

  /** Starts the timeout from now, also after a pause, a stop or a timeout. */
  expectProgress(): void {
    this.#waitingSince = now()
    if (!this.#cancelTimer) this.#checkIn(this.#timeoutMs)
  }

  pause(): void {
    this.#waitingSince = undefined
  }

  /** Like `pause`, but also releases the timer. */
  stop(): void {
    this.#cancelTimer?.()
    this.#cancelTimer = undefined
  }

  #checkIn(ms: number): void {
    this.#cancelTimer = after(ms, () => {
      this.#cancelTimer = undefined
      if (this.#waitingSince === undefined) return
      const leftMs = Math.ceil(this.#waitingSince + this.#timeoutMs - now())
      if (leftMs > 0) this.#checkIn(leftMs)
      else this.#onTimeout()
    })
  }
}
