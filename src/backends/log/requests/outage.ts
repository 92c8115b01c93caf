/* Times how long a bus has been unable to follow its log, whether the backend is down, silent or refusing. */

import type { Outage } from '../../../bus-internals/backend.ts'
import type { MovedAt } from './request-line.ts'
import { afterStall } from './timeout.ts'

/** Long enough for a restart or a failover to pass unnoticed. */
export const PROLONGED_MS = 10_000

export class OutageTimer implements Outage {
  isProlonged = false
  /** Created on first use: most buses of a process have no stream. */
  #listeners: Set<() => void> | undefined
  #cancel: (() => void) | undefined
  #movedAt: MovedAt | undefined
  readonly #owner: { onProlongedOutage(): void } | undefined

  /** The owner is told before the listeners. */
  constructor(owner?: { onProlongedOutage(): void }) {
    this.#owner = owner
  }

  /** When the request that the bus waits for last moved up in its line, or `-Infinity`. */
  get movedAt(): number {
    return this.#movedAt?.() ?? -Infinity
  }

  onProlonged(listener: () => void): () => void {
    this.#listeners ??= new Set()
    this.#listeners.add(listener)
    return () => this.#listeners?.delete(listener)
  }

  /** The bus waits for its backend. The time counts from the first such call, or from `movedAt` if that is later. */
  start(movedAt?: MovedAt): void {
    this.#movedAt = movedAt
    this.#cancel ??= afterStall(PROLONGED_MS, { movedAt: () => this.movedAt }, () => this.expire())
  }

  /** The bus has waited for `PROLONGED_MS`. Repeats until `stop`. */
  expire(): void {
    this.stop()
    this.isProlonged = true
    this.start()
    this.#owner?.onProlongedOutage()
    for (const listener of this.#listeners ?? []) listener()
  }

  /** The bus has made progress, or is closed. */
  stop(): void {
    this.#cancel?.()
    this.#cancel = this.#movedAt = undefined
    this.isProlonged = false
  }
}
