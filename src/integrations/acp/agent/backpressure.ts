/* How long an agent waits for slow clients, so that they miss nothing but do not delay the others for long. */

import { after } from '../../../util/timer.ts'
import type { ClientConnection } from './client-connection.ts'

/**
 * How long slow clients may delay others of the same agent. After that, they rely on their rings until they have caught up. A client
 * on another continent needs several round trips for a burst.
 */
const MAX_DELAY_MS = 1000

export class Backpressure {
  /** The waits of clients that exceeded the delay. */
  readonly #overdue = new WeakSet<Promise<void>>()

  /**
   * Resolves when the recipients of the agent's last message have caught up, or have delayed the rest of `all` for too long.
   * Undefined if the agent need not wait.
   */
  waitFor(
    recipients: Iterable<ClientConnection>,
    sessionId: string | undefined,
    all: ReadonlySet<ClientConnection>,
  ): Promise<void> | undefined {
    let slow: Map<ClientConnection, Promise<void>> | undefined
    for (const client of recipients) {
      const wait = client.whenCaughtUp(sessionId)
      if (wait) slow = (slow ?? new Map()).set(client, wait)
    }
    if (!slow) return undefined
    const delaysOthers = [...all].some((client) => client.isAttached && !slow.has(client))
    const waits = [...slow.values()].filter((wait) => !delaysOthers || !this.#overdue.has(wait))
    if (waits.length === 0) return undefined
    return this.#waitForAll(waits, delaysOthers ? undefined : Promise.race(waits))
  }

  /** The delay counts from `firstReady`, or from now. */
  #waitForAll(waits: readonly Promise<void>[], firstReady: Promise<void> | undefined): Promise<void> {
    return new Promise((resolve) => {
      let stopTimer: (() => void) | undefined
      const startTimer = () => {
        stopTimer = after(MAX_DELAY_MS, () => {
          for (const wait of waits) this.#overdue.add(wait)
          resolve()
        })
      }
      if (firstReady) void firstReady.then(startTimer)
      else startTimer()
      void Promise.all(waits).then(() => {
        stopTimer?.()
        resolve()
      })
    })
  }
}
