/* The open readers of one bus, and which of them an event may concern. */

import type { BusEvent } from '../api/event.ts'
import type { FilterIndex } from '../api/filter-index.ts'
import type { Intake } from './intake.ts'
import type { Reader } from './reader.ts'
import { SharedRun } from './shared-run.ts'

/** With fewer readers that have no filter, sharing their backlogs costs more than it saves. */
const MIN_CROWD = 32

export class Subscribers {
  readonly all = new Set<Reader>()
  /** Those whose filter carries no index, and which are offered every event. Rebuilt after one joins or leaves. */
  #unindexed: readonly Intake[] | undefined
  /** The indexes of the others, by the factory that their filters share. */
  readonly #indexes = new Map<() => FilterIndex, FilterIndex>()
  readonly #unindexedSet = new Set<Intake>()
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
      index.add(reader.intake, filter)
    } else {
      this.#unindexedSet.add(reader.intake)
      this.#unindexed = this.#run = undefined
    }
  }

  /** Returns false for a reader that was deleted before. */
  delete(reader: Reader): boolean {
    const { filter } = reader.checkedOptions
    if (!this.all.delete(reader)) return false
    if (!filter) this.#unfiltered--
    if (filter?.busIndex) this.#indexes.get(filter.busIndex)?.delete(reader.intake, filter)
    else if (this.#unindexedSet.delete(reader.intake)) this.#unindexed = this.#run = undefined
    return true
  }

  offer(event: BusEvent, bytes: number): void {
    // An array, since a walk over the set takes twice as long.
    this.#unindexed ??= [...this.#unindexedSet]
    if (this.#unfiltered >= MIN_CROWD && bytes === 0) this.#offerToCrowd(this.#unindexed, event)
    else for (const intake of this.#unindexed) intake.offer(event, bytes)
    if (this.#indexes.size === 0) return
    for (const index of this.#indexes.values()) {
      for (const intake of index.find(event) as readonly Intake[]) intake.offer(event, bytes)
    }
  }

  #offerToCrowd(intakes: readonly Intake[], event: BusEvent): void {
    const run = this.#run?.takesMore ? this.#run : new SharedRun(intakes.length)
    const count = run.add(event)
    const { taken } = run
    this.#run = run
    for (let place = 0; place < intakes.length; place++) {
      if ((taken[place] as number) < count) (intakes[place] as Intake).offerShared(event, run, place)
    }
    if (!run.takesMore) this.#run = undefined
  }

  /** As a new array, which later subscribers do not join. */
  find(event: BusEvent): Intake[] {
    const indexed = Array.from(this.#indexes.values(), (index) => index.find(event) as readonly Intake[])
    return [...this.#unindexedSet].concat(...indexed)
  }
}
