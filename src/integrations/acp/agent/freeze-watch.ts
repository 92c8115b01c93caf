import { after } from '../../../util/timer.ts'

interface FreezeWatchHost {
  readonly timeoutMs: number
  /** The agent may be waiting for a client, so its silence proves nothing. */
  isBlocked(): boolean
  /** Sends a request to which any working agent responds, if only with "method not found". */
  ping(): void
  onFrozen(): void
}

/**
 * Detects a frozen agent: it was told to cancel some work, and then sends nothing for `timeoutMs`, despite a ping halfway.
 * Silence alone is normal, since a tool may run for an hour.
 */
export class FreezeWatch {
  readonly #host: FreezeWatchHost
  /** Tells for each cancelled piece of work whether it is still running. */
  readonly #cancelled = new Map<string, () => boolean>()
  #stopTimer: (() => void) | undefined

  constructor(host: FreezeWatchHost) {
    this.#host = host
  }

  /** Cancelling again does not extend the timeout. */
  cancelled(key: string, isRunning: () => boolean): void {
    if (!isRunning()) return
    this.#cancelled.set(key, isRunning)
    this.probe()
  }

  /** Expects any message from the agent, as if work had been canceled. */
  probe(): void {
    if (!this.#stopTimer) this.#startTimer()
  }

  /** To be called after each message from the agent. */
  restart(): void {
    this.#stopTimer?.()
    this.#stopTimer = undefined
    for (const [key, isRunning] of this.#cancelled) if (!isRunning()) this.#cancelled.delete(key)
    if (this.#cancelled.size > 0) this.#startTimer()
  }

  stop(): void {
    this.#cancelled.clear()
    this.restart()
  }

  #startTimer(): void {
    this.#afterHalfTimeout(() => {
      this.#afterHalfTimeout(() => this.#host.onFrozen())
      this.#host.ping()
    })
  }

  #afterHalfTimeout(callback: () => void): void {
    this.#stopTimer = after(this.#host.timeoutMs / 2, () =>
      this.#host.isBlocked() ? this.restart() : callback(),
    )
  }
}
