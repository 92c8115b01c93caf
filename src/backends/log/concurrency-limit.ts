interface Waiter {
  resolve(): void
  reject(error: unknown): void
}

/** Runs a limited number of tasks at a time, in the order of the calls. */
export class ConcurrencyLimit {
  readonly #waiting: Waiter[] = []
  #max: number
  #running = 0

  constructor(max: number) {
    this.#max = max
  }

  get max(): number {
    return this.#max
  }

  /** Whether the next task would have to wait. */
  get isFull(): boolean {
    return this.#running >= this.#max
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (!this.isFull) this.#running++
    else await new Promise<void>((resolve, reject) => this.#waiting.push({ resolve, reject }))
    try {
      return await task()
    } finally {
      this.#running--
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
    const next = !this.isFull && this.#waiting.shift()
    if (!next) return
    this.#running++
    next.resolve()
  }
}
