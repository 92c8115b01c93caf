/* Times how long a bus has been unable to follow its log, whether the backend is down, silent or refusing. */

import type { Outage } from '../../core/bus-hooks.ts'
import { afterTimeout } from './timeout.ts'

/** Long enough for a restart or a failover to pass unnoticed. */
export const PROLONGED_MS = 10_000

export class OutageTimer implements Outage {
  isProlonged = false
  /** Created on first use: most buses of a process have no stream. */
  #listeners: Set<() => void> | undefined
  #cancel: (() => void) | undefined
  readonly #owner: { onProlongedOutage(): void } | undefined

  /** The owner is told before the listeners. */
  constructor(owner?: { onProlongedOutage(): void }) {
    this.#owner = owner
  }

  onProlonged(listener: () => void): () => void {
    this.#listeners ??= new Set()
    this.#listeners.add(listener)
    return () => this.#listeners?.delete(listener)
  }

  /** The bus waits for its backend. Does nothing if it was waiting already. */
  start(): void {
    this.#cancel ??= afterTimeout(PROLONGED_MS, () => this.expire())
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
    this.#cancel = undefined
    this.isProlonged = false
  }
}
