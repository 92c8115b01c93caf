/*
 * Finds out whether the sender of a notification may write. A read-only role can learn the channel and send any payload on it, but
 * cannot choose the process ID that the server attaches.
 */

import { now } from '../../util/timer.ts'

/** The operating system reuses process IDs, and grants change. */
const VERDICT_VALID_MS = 10_000
/** Characters that may wait for a verdict. Further notifications count as untrusted. */
const MAX_WAITING_LENGTH = 2 ** 20

interface Waiting {
  readonly processId: number
  readonly length: number
  readonly deliver: (isTrusted: boolean) => void
}

export class SenderCheck {
  readonly #isTrusted: (processId: number) => Promise<boolean>
  readonly #verdicts = new Map<number, boolean>()
  #verdictsExpireAt = 0
  readonly #waiting: Waiting[] = []
  #waitingLength = 0

  constructor(isTrusted: (processId: number) => Promise<boolean>) {
    this.#isTrusted = isTrusted
  }

  /** Calls `deliver` in the order of the calls, and synchronously if no verdict is pending. It must not throw. */
  check(processId: number, length: number, deliver: Waiting['deliver']): void {
    if (this.#waitingLength > MAX_WAITING_LENGTH) {
      deliver(false)
      return
    }
    this.#waitingLength += length
    if (this.#waiting.push({ processId, length, deliver }) === 1) void this.#drain()
  }

  async #drain(): Promise<void> {
    for (let next = this.#waiting[0]; next; next = this.#waiting[0]) {
      const isTrusted = this.#verdictOn(next.processId) ?? (await this.#ask(next.processId))
      this.#waiting.shift()
      this.#waitingLength -= next.length
      next.deliver(isTrusted)
    }
  }

  #verdictOn(processId: number): boolean | undefined {
    if (now() >= this.#verdictsExpireAt) {
      this.#verdicts.clear()
      this.#verdictsExpireAt = now() + VERDICT_VALID_MS
    }
    return this.#verdicts.get(processId)
  }

  async #ask(processId: number): Promise<boolean> {
    const isTrusted = await this.#isTrusted(processId).catch(() => false)
    this.#verdicts.set(processId, isTrusted)
    return isTrusted
  }
}
