import { after, now } from '../util/timer.ts'

/**
 * Notices a send that stays pending for too long.
 *
 * One timer serves all sends of a transport. When it fires, it is set again for the time at which the send that is pending
 * then would be overdue. A timer for each send would cost more than the send.
 */
export class StallWatch {
  readonly #timeoutMs: number
  readonly #onStall: () => void
  #pendingSince: number | undefined
  #cancelTimer: (() => void) | undefined

  /** With `timeoutMs: 0` it never calls back. */
  constructor(timeoutMs: number, onStall: () => void) {
    this.#timeoutMs = timeoutMs
    this.#onStall = onStall
  }

  sendBegins(): void {
    this.#pendingSince = now()
    if (this.#timeoutMs > 0 && !this.#cancelTimer) this.#lookIn(this.#timeoutMs)
  }

  sendEnds(): void {
    this.#pendingSince = undefined
  }

  stop(): void {
    this.#cancelTimer?.()
  }

  #lookIn(ms: number): void {
    this.#cancelTimer = after(ms, () => {
      this.#cancelTimer = undefined
      if (this.#pendingSince === undefined) return
      const left = Math.ceil(this.#pendingSince + this.#timeoutMs - now())
      if (left > 0) this.#lookIn(left)
      else this.#onStall()
    })
  }
}
