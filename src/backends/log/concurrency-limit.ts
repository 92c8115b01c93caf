interface Waiter {
  resolve(): void
  reject(error: unknown): void
}

/** Runs a limited number of tasks at a time, in the order of the calls. */
export class ConcurrencyLimit {
  readonly #waiting: Waiter[] = []
  #free: number

  constructor(max: number) {
    this.#free = max
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--
    else await new Promise<void>((resolve, reject) => this.#waiting.push({ resolve, reject }))
    try {
      return await task()
    } finally {
      const next = this.#waiting.shift()
      if (next) next.resolve()
      else this.#free++
    }
  }

  /** Rejects the tasks that have not started. */
  rejectWaiting(error: unknown): void {
    for (const { reject } of this.#waiting.splice(0)) reject(error)
  }
}
