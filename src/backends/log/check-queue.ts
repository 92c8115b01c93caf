import { ConcurrencyLimit } from './concurrency-limit.ts'
import { OutageTimer } from './outage.ts'

/**
 * Where the checks of many buses wait for a few connections, so that other requests can pass them. A long wait is no outage as long as
 * the queue moves.
 */
export class CheckQueue {
  readonly limit: ConcurrencyLimit
  readonly #stall = new OutageTimer()

  constructor(connections: number) {
    this.limit = new ConcurrencyLimit(connections)
  }

  /** Calls `onStall` if the queue stands still for as long as a prolonged outage while this check waits. */
  run(check: () => Promise<void>, onStall: () => void): Promise<void> {
    const stopWaiting = this.#stall.onProlonged(() => {
      stopWaiting()
      onStall()
    })
    return this.limit.run(() => {
      stopWaiting()
      this.#stall.stop()
      this.#stall.start()
      return check().finally(() => this.#stall.stop())
    })
  }
}
