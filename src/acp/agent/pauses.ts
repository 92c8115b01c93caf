/* How long an agent waits for its clients, so that those that read miss nothing, and none holds up the others for long. */

import { after } from '../../util/timer.ts'
import type { ClientConnection } from './client-connection.ts'

/**
 * How long clients that are behind may hold up others of the same agent. After that, they have to do with what their rings keep,
 * until they have caught up. A client on another continent needs some round trips for a burst.
 */
const MAX_PAUSE_MS = 1000

export class Pauses {
  /** Promises of clients that took too long. */
  readonly #tooLong = new WeakSet<Promise<void>>()

  /**
   * Resolves when the agent may say more: when all clients that got its last message have caught up, or have held up others for too
   * long. Undefined: at once. `all` are the clients of the agent.
   */
  after(
    clients: readonly ClientConnection[],
    sessionId: string | undefined,
    all: ReadonlySet<ClientConnection>,
  ): Promise<void> | undefined {
    const behind = new Map<ClientConnection, Promise<void>>()
    for (const client of clients) {
      const wait = client.whenCaughtUp(sessionId)
      if (wait) behind.set(client, wait)
    }
    if (behind.size === 0) return undefined
    const isHeldUp = [...all].some((client) => client.isAttached && !behind.has(client))
    const waits = [...behind.values()].filter((wait) => !isHeldUp || !this.#tooLong.has(wait))
    if (waits.length === 0) return undefined
    return this.#untilAllOf(waits, isHeldUp ? undefined : Promise.race(waits))
  }

  /** `heldUp` resolves when the first client has to wait for the others. */
  #untilAllOf(waits: readonly Promise<void>[], heldUp: Promise<void> | undefined): Promise<void> {
    return new Promise((resolve) => {
      let stopTimer: (() => void) | undefined
      const limit = () => {
        stopTimer = after(MAX_PAUSE_MS, () => {
          for (const wait of waits) this.#tooLong.add(wait)
          resolve()
        })
      }
      if (heldUp) void heldUp.then(limit)
      else limit()
      void Promise.all(waits).then(() => {
        stopTimer?.()
        resolve()
      })
    })
  }
}
