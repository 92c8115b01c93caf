/** Lets any number of waiters go on when something has changed. They share one promise. */
export class Changes {
  #next: Promise<void> | undefined
  #resolve: (() => void) | undefined

  /** Settles at the next `tell`. */
  next(): Promise<void> {
    this.#next ??= new Promise((resolve) => {
      this.#resolve = resolve
    })
    return this.#next
  }

  tell(): void {
    const resolve = this.#resolve
    this.#next = this.#resolve = undefined
    resolve?.()
  }
}
