/*
 * The bookkeeping of opening and closing, which cannot be written while the user has a transaction open: a rollback would undo it.
 * It is written in order, before anything else is stored or expires, and retried every second.
 */

import { after } from '../../util/timer.ts'
import type { Connection } from './connection.ts'

const RETRY_MS = 1000

export class DeferredWrites {
  readonly #connection: Connection
  readonly #writes = new Map<string, () => void>()
  #cancelRetry: (() => void) | undefined

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** Writes now and throws what that throws, unless it has to wait for the user. */
  runOrAdd(name: string, write: () => void): void {
    if (this.#connection.isBusy) this.add(name, write)
    else {
      this.flush()
      write()
    }
  }

  /** Supersedes a pending write of the same name. */
  add(name: string, write: () => void): void {
    this.#writes.delete(name)
    this.#writes.set(name, write)
    this.#retryLater()
  }

  /** Does nothing in a transaction. Throws what a write throws, which then stays pending. */
  flush(): void {
    if (this.#writes.size === 0 || this.#connection.isBusy) return
    for (const [name, write] of this.#writes) {
      write()
      this.#writes.delete(name)
    }
    this.clear()
  }

  tryFlush(): void {
    try {
      this.flush()
    } catch {
      // Whatever depends on these writes reports their error.
    }
  }

  clear(): void {
    this.#writes.clear()
    this.#cancelRetry?.()
    this.#cancelRetry = undefined
  }

  #retryLater(): void {
    this.#cancelRetry ??= after(RETRY_MS, () => {
      this.#cancelRetry = undefined
      this.#retryLater()
      this.tryFlush()
    })
  }
}
