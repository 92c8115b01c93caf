/* The ordering rules: follows one consumer through its frames, and throws at the first ID that cannot come next. */

import type { StateResyncRequired } from '../core/api/event.ts'
import { Violation } from './violation.ts'

export class ConsumerPosition {
  /**
   * Every event up to this ID was received, filtered or announced as lost. Undefined after a frame that does not say where the
   * stream continues.
   */
  id: number | undefined
  /** The consumer had the events up to this ID at the start, or got them in a snapshot. */
  #base = 0
  readonly #received = new Set<number>()
  #lastReceived = 0
  readonly #nextDue: (after: number) => number

  /** `nextDue` returns the first ID after the given one that the consumer should get, or `Infinity`. */
  constructor(after: number | undefined, nextDue: (after: number) => number) {
    this.#nextDue = nextDue
    this.restartAt(after)
  }

  /** The next event that the consumer has to get, or `Infinity`. */
  get due(): number {
    return this.id === undefined ? Infinity : this.#nextDue(this.id)
  }

  receive(id: number): void {
    if (id <= this.#base || this.#received.has(id)) {
      throw new Violation('duplicate', `event ${id} arrived, but the consumer already had it`)
    }
    const passed = this.id ?? this.#lastReceived
    if (id <= passed) throw new Violation('out_of_order', `event ${id} arrived after position ${passed}`)
    this.#requireUpTo(id - 1)
    this.#received.add(id)
    this.id = this.#lastReceived = id
  }

  /** Takes a resync within the same ID sequence. */
  skip({ reason, lastDeliveredId = 0, earliestAvailableId }: Partial<StateResyncRequired['data']>): void {
    const isExact =
      earliestAvailableId !== undefined && reason !== 'invalid_cursor' && reason !== 'gate_overflow'
    // A resync covers only the events after `lastDeliveredId`.
    if (isExact) this.#requireUpTo(lastDeliveredId)
    this.id = isExact ? Math.max(this.id ?? this.#lastReceived, earliestAvailableId - 1) : undefined
  }

  /** For a snapshot or a new epoch, after which earlier IDs may come again. */
  restartAt(id: number | undefined): void {
    this.id = id
    this.#base = this.#lastReceived = id ?? 0
    this.#received.clear()
  }

  #requireUpTo(id: number): void {
    const { due } = this
    if (due <= id)
      throw new Violation('silent_gap', `event ${due} is missing, and no state_resync_required announced it`)
  }
}
