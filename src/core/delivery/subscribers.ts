/* The open readers of one bus, and which of them an event may concern. */

import type { BusEvent } from '../api/event.ts'
import type { FilterIndex } from '../api/filter-index.ts'
import type { Reader } from './reader.ts'
import { SharedRun } from './shared-run.ts'

/** With fewer readers that have no filter, sharing their backlogs costs more than it saves. */
const MIN_CROWD = 32

export class Subscribers {
  readonly all = new Set<Reader>()
  /** Those whose filter carries no index, and which are offered every event. Rebuilt after one joins or leaves. */
  #unindexed: readonly Reader[] | undefined
  /** The indexes of the others, by the factory that their filters share. */
  readonly #indexes = new Map<() => FilterIndex, FilterIndex>()
  readonly #unindexedSet = new Set<Reader>()
  #unfiltered = 0
  /** Its places are those in `#unindexed`. */
  #run: SharedRun | undefined

  add(reader: Reader): void {
    const { filter } = reader.checkedOptions
    this.all.add(reader)
    if (!filter) this.#unfiltered++
    if (filter?.busIndex) {
      const index = this.#indexes.get(filter.busIndex) ?? filter.busIndex()
      this.#indexes.set(filter.busIndex, index)
      index.add(reader, filter)
    } else {
      this.#unindexedSet.add(reader)
      this.#unindexed = this.#run = undefined
    }
  }

  /** Returns false for a reader that was deleted before. */
  delete(reader: Reader): boolean {
    const { filter } = reader.checkedOptions
    if (!this.all.delete(reader)) return false
    if (!filter) this.#unfiltered--
    if (filter?.busIndex) this.#indexes.get(filter.busIndex)?.delete(reader, filter)
    else if (this.#unindexedSet.delete(reader)) this.#unindexed = this.#run = undefined
    return true
  }

  offer(event: BusEvent, bytes: number): void {
    // An array, since a walk over the set takes twice as long.
    this.#unindexed ??= [...this.#unindexedSet]
    if (this.#unfiltered >= MIN_CROWD && bytes === 0) this.#offerToCrowd(this.#unindexed, event)
    else for (const reader of this.#unindexed) reader.offer(event, bytes)
    if (this.#indexes.size === 0) return
    for (const index of this.#indexes.values()) {
      for (const reader of index.find(event) as readonly Reader[]) reader.offer(event, bytes)
    }
  }

  #offerToCrowd(readers: readonly Reader[], event: BusEvent): void {
    const run = this.#run?.takesMore ? this.#run : new SharedRun(readers.length)
    const count = run.add(event)
    const { taken } = run
    this.#run = run
    for (let place = 0; place < readers.length; place++) {
      if ((taken[place] as number) < count) (readers[place] as Reader).offerShared(event, run, place)
    }
    if (!run.takesMore) this.#run = undefined
  }

  /** As a new array, which later subscribers do not join. */
  find(event: BusEvent): Reader[] {
    const indexed = Array.from(this.#indexes.values(), (index) => index.find(event) as readonly Reader[])
    return [...this.#unindexedSet].concat(...indexed)
  }
}
