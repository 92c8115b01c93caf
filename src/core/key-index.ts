/** The idempotency keys of a ring's events. */
export class KeyIndex {
  readonly #ids = new Map<string, number>()
  readonly #keys = new Map<number, string>()
  /** No lower ID has a key. */
  #firstId = 0

  idOf(key: string): number | undefined {
    return this.#ids.get(key)
  }

  /** IDs must increase. */
  add(key: string, id: number): void {
    if (this.#keys.size === 0) this.#firstId = id
    this.#ids.set(key, id)
    this.#keys.set(id, key)
  }

  deleteBefore(earliestId: number): void {
    while (this.#firstId < earliestId && this.#keys.size > 0) {
      const id = this.#firstId++
      const key = this.#keys.get(id)
      this.#keys.delete(id)
      // A stored log can have a key twice if it is reopened with a larger ring.
      if (key !== undefined && this.#ids.get(key) === id) this.#ids.delete(key)
    }
  }
}
