/*
 * The idempotency keys of the events that only the file has. Memory has a hash of each, which takes about a twentieth of the key's
 * room, and the file confirms a match. If the memory budget drops the hashes too, the next lookup reads them from the file again.
 */

import { chargeKeys, type Holder, type Weighing } from '../../core/memory/budget.ts'
import type { SparedKeys } from '../../core/retention/key-index.ts'

/** The keys in the file. Both methods throw `SqliteBusError`. */
export interface KeySource {
  /** Those of the events with `afterId < id <= toId`, and perhaps of their neighbors. */
  read(afterId: number, toId: number): Iterable<readonly [id: number, key: string]>
  has(id: number, key: string): boolean
}

const MIN_SLOTS = 16
const MAX_LOAD = 0.75

/** So that a sender cannot choose keys that collide. */
let seed: number | undefined

export class ArchivedKeys implements SparedKeys, Holder {
  usedAt: number | undefined
  readonly #ring: { readonly earliestId: number }
  readonly #source: KeySource
  /**
   * An open-addressed table. Each slot is a hash, or 0 if it is free, and the low 32 bits of an ID. The slots of deleted events
   * stay until the table is full.
   */
  #slots: Uint32Array | undefined
  #count = 0
  /** The newest event that was added. */
  #lastId = 0
  #isComplete = true

  constructor(ring: { readonly earliestId: number }, source: KeySource) {
    this.#ring = ring
    this.#source = source
  }

  /** IDs must increase. */
  add(key: string, id: number): void {
    this.#lastId = id
    if (this.#isComplete) this.#insert(hashOf(key), id)
  }

  /** The newest of these events that is retained and has the key. Throws `SqliteBusError` if the file cannot be read. */
  idOf(key: string): number | undefined {
    const { earliestId } = this.#ring
    if (this.#lastId < earliestId) return undefined
    if (!this.#isComplete) this.#load(earliestId)
    chargeKeys(this, 0)
    const slots = this.#slots ?? []
    const hash = hashOf(key)
    let found: number | undefined
    for (let at = (2 * hash) % slots.length; slots[at]; at = (at + 2) % slots.length) {
      const id = slots[at] === hash ? this.#idAt(slots, at) : 0
      if (id >= earliestId && id > (found ?? 0) && this.#source.has(id, key)) found = id
    }
    return found
  }

  weigh(): Weighing | undefined {
    return this.#slots && { bytes: this.#slots.byteLength, shed: () => this.#forget() }
  }

  #forget(): void {
    this.#slots = undefined
    this.#isComplete = false
  }

  #load(earliestId: number): void {
    // An earlier attempt may have failed halfway.
    this.#forget()
    for (const [id, key] of this.#source.read(earliestId - 1, this.#lastId))
      if (id <= this.#lastId) this.#insert(hashOf(key), id)
    this.#isComplete = true
  }

  #insert(hash: number, id: number): void {
    const hasRoom = this.#slots && this.#count < (MAX_LOAD * this.#slots.length) / 2
    const slots = hasRoom ? (this.#slots as Uint32Array) : this.#rebuild()
    let at = (2 * hash) % slots.length
    while (slots[at]) at = (at + 2) % slots.length
    slots[at] = hash
    slots[at + 1] = id
    this.#count++
  }

  /** Moves the retained events into a table that they fill halfway. */
  #rebuild(): Uint32Array {
    const old = this.#slots ?? []
    const { earliestId } = this.#ring
    const kept: number[] = []
    for (let at = 0; at < old.length; at += 2) if (old[at] && this.#idAt(old, at) >= earliestId) kept.push(at)
    const slots = new Uint32Array(2 * Math.max(MIN_SLOTS, 2 * kept.length))
    this.#slots = slots
    this.#count = 0
    for (const at of kept) this.#insert(old[at] as number, old[at + 1] as number)
    chargeKeys(this, slots.byteLength)
    return slots
  }

  #idAt(slots: ArrayLike<number>, at: number): number {
    return this.#lastId - ((this.#lastId - (slots[at + 1] as number)) >>> 0)
  }
}

/** From 1 to 2³² − 1. */
function hashOf(key: string): number {
  seed ??= (Math.random() * 2 ** 32) | 0
  let hash = seed
  for (let at = 0; at < key.length; at++) {
    hash = Math.imul(hash ^ key.charCodeAt(at), 0x5bd1e995)
    hash ^= hash >>> 15
  }
  return hash >>> 0 || 1
}
