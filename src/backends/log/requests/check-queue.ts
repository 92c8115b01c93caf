import { ConcurrencyLimit } from './concurrency-limit.ts'
import { OutageTimer } from './outage.ts'
import type { MovedAt } from './request-line.ts'

/** The most checks at once for each connection, in an outage. More would delay publishes, and half as many starve quiet buses. */
const MAX_TURNS_PER_CONNECTION = 8

/**
 * Where the checks of many buses wait for a few connections, so that other requests can pass them. A long wait is no outage as long as
 * the queue moves. While a bus needs its check to end an outage, checks make up to half of all requests, so that busy buses cannot keep
 * quiet ones down.
 */
export class CheckQueue {
  readonly limit: ConcurrencyLimit
  readonly #stall = new OutageTimer()
  /** The waiting checks of buses that are in an outage. */
  readonly #urgent = new Set<object>()

  /** `countRequests` returns how many requests run or wait, including checks. */
  constructor(connections: number, countRequests = (): number => 0) {
    this.limit = new ConcurrencyLimit(connections, () =>
      this.#urgent.size > 0 ? Math.min(countRequests() / 2, connections * MAX_TURNS_PER_CONNECTION) : 0,
    )
  }

  /**
   * Calls `onStall` if the queue stands still for as long as a prolonged outage while this check waits. `movedAt` is of the requests that
   * the running checks may be waiting behind.
   */
  run(
    check: () => Promise<void>,
    onStall: () => void,
    isInOutage: boolean,
    movedAt?: MovedAt,
  ): Promise<void> {
    if (isInOutage) this.#urgent.add(check)
    const stopWaiting = this.#stall.onProlonged(() => {
      stopWaiting()
      this.#urgent.add(check)
      onStall()
    })
    return this.limit.run(async () => {
      stopWaiting()
      this.#urgent.delete(check)
      // No check can finish within one synchronous step of a fake clock, which would otherwise fire the timer.
      await undefined
      this.#stall.stop()
      this.#stall.start(movedAt)
      return check().finally(() => this.#stall.stop())
    })
  }
}
