import { evictOldest } from '../../util/evict-oldest.ts'

const MAX_IDS = 256

/** The last 256 IDs that were added. Older ones are evicted, which bounds the memory of a long-lived connection. */
export class RecentIds {
  readonly #ids = new Set<string>()

  has(id: string): boolean {
    return this.#ids.has(id)
  }

  /** Returns whether the ID was present. */
  delete(id: string): boolean {
    return this.#ids.delete(id)
  }

  add(id: string): void {
    // An ID that is added again becomes the newest.
    this.#ids.delete(id)
    this.#ids.add(id)
    evictOldest(this.#ids, MAX_IDS)
  }
}
