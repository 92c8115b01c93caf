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
  /**
   * Those whose filter carries no index, and which are offered every event. One that leaves makes a hole, so that the others keep their
   * places in the run. It is an array, since a walk over a set takes twice as long.
   */
  #unindexed: (Intake | undefined)[] = []
  readonly #places = new Map<Intake, number>()
  /** The indexes of the others, by the factory that their filters share. */
  readonly #indexes = new Map<() => FilterIndex, FilterIndex>()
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
    } else this.#place(reader.intake)
  }

  #place(intake: Intake): void {
    this.#places.set(intake, this.#unindexed.push(intake) - 1)
  }

  #unplace(intake: Intake): void {
    this.#unindexed[this.#places.get(intake) as number] = undefined
    this.#places.delete(intake)
    if (2 * this.#places.size > this.#unindexed.length) return
    // A new array, since a fan-out may be walking the old one.
    this.#unindexed = []
    this.#run = undefined
    for (const other of this.#places.keys()) this.#place(other)
  }

  /** Returns false for a reader that was deleted before. */
  delete(reader: Reader): boolean {
    const { filter } = reader.checkedOptions
    if (!this.all.delete(reader)) return false
    if (!filter) this.#unfiltered--
    if (filter?.busIndex) this.#indexes.get(filter.busIndex)?.delete(reader.intake, filter)
    else this.#unplace(reader.intake)
    return true
  }

  offer(event: BusEvent, bytes: number): void {
    if (this.#unfiltered >= MIN_CROWD && bytes === 0) this.#offerToCrowd(this.#unindexed, event)
    else for (const intake of this.#unindexed) intake?.offer(event, bytes)
    if (this.#indexes.size === 0) return
    for (const index of this.#indexes.values()) {
      for (const intake of index.find(event) as readonly Intake[]) intake.offer(event, bytes)
    }
  }

  #offerToCrowd(intakes: readonly (Intake | undefined)[], event: BusEvent): void {
    const run = this.#run?.takesMore ? this.#run : new SharedRun(intakes.length)
    const count = run.add(event)
    const { taken } = run
    this.#run = run
    for (let place = 0; place < taken.length; place++) {
      if ((taken[place] as number) < count) intakes[place]?.offerShared(event, run, place)
    }
    // Those that have subscribed since the run began join the next one.
    for (let place = taken.length; place < intakes.length; place++) intakes[place]?.offer(event, 0)
    if (!run.takesMore) this.#run = undefined
  }

  /** As a new array, which later subscribers do not join. */
  find(event: BusEvent): Intake[] {
    const indexed = Array.from(this.#indexes.values(), (index) => index.find(event) as readonly Intake[])
    return [...this.#places.keys()].concat(...indexed)
  }
}
