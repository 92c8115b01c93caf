import { chargeKeys, type Holder, type Weighing } from '../memory/budget.ts'
import { detachSlices } from '../memory/memory-of.ts'

/** The estimated memory of a key without its characters. */
const KEY_BYTES = 160

/** The idempotency keys of a ring's events. */
export class KeyIndex {
  /** Their estimated memory. */
  weight = 0
  readonly #idByKey = new Map<string, number>()
  /** A queue, from `#oldest` on. Finding the first entry of a map takes longer with each one that was deleted. */
  readonly #entries: ({ readonly key: string; readonly id: number } | undefined)[] = []
  #oldest = 0

  get firstId(): number | undefined {
    return this.#entries[this.#oldest]?.id
  }

  idOf(key: string): number | undefined {
    return this.#idByKey.get(key)
  }

  /** IDs must increase. */
  add(key: string, id: number): void {
    this.#idByKey.set(key, id)
    this.#entries.push({ key, id })
    this.weight += weightOfKey(key)
  }

  /** `spared` takes the keys of events that leave memory before their time. */
  deleteBefore(earliestId: number, spared?: KeyIndex): void {
    const entries = this.#entries
    for (let entry = entries[this.#oldest]; entry && entry.id < earliestId; entry = entries[this.#oldest]) {
      entries[this.#oldest++] = undefined
      this.weight -= weightOfKey(entry.key)
      spared?.add(entry.key, entry.id)
      if (this.#idByKey.get(entry.key) === entry.id) this.#idByKey.delete(entry.key)
    }
    if (this.#oldest * 2 <= entries.length) return
    entries.splice(0, this.#oldest)
    this.#oldest = 0
  }
}

/** The keys of the events that the memory budget has dropped from an in-memory bus. */
export class ShedKeys extends KeyIndex implements Holder {
  readonly hasKeys = true

  override add(key: string, id: number): void {
    // The key may be a slice of the very text that was dropped.
    detachSlices(key)
    super.add(key, id)
    chargeKeys(this, 0)
  }

  weigh(): Weighing {
    const shed = (bytes: number) => {
      for (const left = this.weight - bytes; this.weight > left;)
        this.deleteBefore((this.firstId as number) + 1)
    }
    return { bytes: this.weight, shed }
  }
}

export function weightOfKey(key: string): number {
  return KEY_BYTES + key.length
}
