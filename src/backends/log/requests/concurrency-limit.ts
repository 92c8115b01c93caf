interface Waiter {
  readonly weight: number
  resolve(): void
  reject(error: unknown): void
}

/** Runs a limited number of tasks at a time, in the order of the calls. */
export class ConcurrencyLimit {
  readonly #waiting: Waiter[] = []
  readonly #raisedMax: () => number
  #max: number
  #running = 0

  /** `raisedMax` applies while it is above `max`. It is asked whenever a task ends. */
  constructor(max: number, raisedMax = (): number => 0) {
    this.#max = max
    this.#raisedMax = raisedMax
  }

  get max(): number {
    return this.#max
  }

  /** The number of tasks that run or wait. */
  get size(): number {
    return this.#running + this.#waiting.length
  }

  get waitingCount(): number {
    return this.#waiting.length
  }

  /** Whether the next task would have to wait. */
  get isFull(): boolean {
    return this.#running >= this.#max
  }

  /** `hasWaited` puts it first in line, as the second step of a task that has had its turn. While it runs, it counts as `weight` tasks. */
  async run<T>(task: () => Promise<T>, hasWaited = false, weight = 1): Promise<T> {
    if (!this.isFull) this.#running += weight
    else
      await new Promise<void>((resolve, reject) =>
        this.#waiting[hasWaited ? 'unshift' : 'push']({ weight, resolve, reject }),
      )
    try {
      return await task()
    } finally {
      this.#running -= weight
      this.#startNext()
    }
  }

  /** Lowers the limit by one, until the returned function is called. */
  lower(): () => void {
    this.#max--
    return () => {
      this.#max++
      this.#startNext()
    }
  }

  /** Rejects the tasks that have not started. */
  rejectWaiting(error: unknown): void {
    for (const { reject } of this.#waiting.splice(0)) reject(error)
  }

  #startNext(): void {
    while (this.#waiting.length > 0 && this.#running < Math.max(this.#max, this.#raisedMax())) {
      const { weight, resolve } = this.#waiting.shift() as Waiter
      this.#running += weight
      resolve()
    }
  }
}
