export type ReadResult<T> = IteratorResult<T, undefined>

interface PendingRead<T> {
  readonly resolve: (result: ReadResult<T> | Promise<ReadResult<T>>) => void
  readonly reject: (error: unknown) => void
}

/** The calls of an iterator's `next()` that wait for a value, oldest first. */
export class PendingReads<T> {
  readonly #reads: PendingRead<T>[] = []

  get size(): number {
    return this.#reads.length
  }

  add(): Promise<ReadResult<T>> {
    return new Promise((resolve, reject) => this.#reads.push({ resolve, reject }))
  }

  /** Removes the oldest read, which the caller must settle. */
  take(): PendingRead<T> | undefined {
    return this.#reads.shift()
  }
}
