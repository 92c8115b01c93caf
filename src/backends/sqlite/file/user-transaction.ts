/* Waits for the end of the user's transaction, which SQLite does not announce. */

import { after } from '../../../util/timer.ts'
import { inBackground } from '../../log/driver-kit/background.ts'
import type { Connection } from '../connection/connection.ts'

const POLL_MS = 2
/** An ORM commits and begins its next transaction within a chain of microtasks, so no timer sees the connection free. */
const MICROTASKS = 64

export class UserTransaction {
  /** By topic, the last ID of each log before the transaction added events. Reads on this connection must not go further. */
  readonly stagedAfter = new Map<string, number>()
  readonly #connection: Connection
  readonly #tasks = new Map<unknown, () => void>()
  #microtasksLeft = 0
  #cancelPoll: (() => void) | undefined

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** Runs `task` once the connection is free, but not before a microtask. It replaces an earlier task with the same key. */
  afterEnd(key: unknown, task: () => void): void {
    const isSpinning = this.#microtasksLeft > 0
    this.#tasks.set(key, task)
    this.#microtasksLeft = MICROTASKS
    if (!isSpinning) void this.#spin()
  }

  /** Runs the tasks if the connection is free. Returns whether none is left. */
  check(): boolean {
    if (this.#tasks.size === 0) return true
    if (this.#connection.isBusy) return false
    this.stagedAfter.clear()
    this.#cancelPoll?.()
    this.#cancelPoll = undefined
    const tasks = [...this.#tasks.values()]
    this.#tasks.clear()
    for (const task of tasks) task()
    return true
  }

  async #spin(): Promise<void> {
    do await undefined
    while (!this.check() && --this.#microtasksLeft > 0)
    this.#microtasksLeft = 0
    if (this.#tasks.size > 0) inBackground(() => this.#poll())
  }

  #poll(): void {
    this.#cancelPoll ??= after(POLL_MS, () => {
      this.#cancelPoll = undefined
      if (!this.check()) this.#poll()
    })
  }
}
