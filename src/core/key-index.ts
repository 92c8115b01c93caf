/** The idempotency keys of a ring's events. */
export class KeyIndex {
  readonly #idByKey = new Map<string, number>()
  /** A queue, from `#oldest` on. Finding the first entry of a map takes longer with each one that was deleted. */
  readonly #entries: ({ readonly key: string; readonly id: number } | undefined)[] = []
  #oldest = 0

  idOf(key: string): number | undefined {
    return this.#idByKey.get(key)
  }

  /** IDs must increase. */
  add(key: string, id: number): void {
    this.#idByKey.set(key, id)
    this.#entries.push({ key, id })
  }

  deleteBefore(earliestId: number): void {
    const entries = this.#entries
    for (let entry = entries[this.#oldest]; entry && entry.id < earliestId; entry = entries[this.#oldest]) {
      entries[this.#oldest++] = undefined
      // A stored log can have a key twice if it is reopened with a larger ring.
      if (this.#idByKey.get(entry.key) === entry.id) this.#idByKey.delete(entry.key)
    }
    if (this.#oldest * 2 <= entries.length) return
    entries.splice(0, this.#oldest)
    this.#oldest = 0
  }
}
