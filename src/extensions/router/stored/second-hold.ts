/*
 * A name's state holds the events from its lowest cursor on. If those that a rollback has left exceed a bound, that hold ends, and would take
 * the backlog of the running pattern along. So that backlog has a state of its own for as long as events are left.
 */

import type { Positions, StoredPosition } from '../../../bus-internals/states.ts'
import { PAGE_EVENTS } from './event-source.ts'
import { highestIdOf, type Ledger, ownKeysOf, positionOf } from './ledger.ts'

export class SecondHold {
  readonly #positions: Positions
  readonly #name: string
  #stored: StoredPosition | null = null

  constructor(positions: Positions, name: string) {
    this.#positions = positions
    this.#name = `${name} (running)`
  }

  /** The state is deleted before a write, and created after one. So a crash leaves none that the ledger does not point to. */
  beforeWrite(stored: Ledger, next: Ledger): Promise<void> | undefined {
    return (this.#stored || hasLeftEvents(stored)) && !hasLeftEvents(next) ? this.release() : undefined
  }

  async afterWrite(ledger: Ledger): Promise<void> {
    if (!hasLeftEvents(ledger) || !this.#positions.canDelete) return
    const lastEventId = Math.min(
      highestIdOf(ledger),
      positionOf({ ...ledger, cursors: [] }, ownKeysOf(ledger)),
    )
    if (Math.abs(lastEventId - (this.#stored?.lastEventId ?? Infinity)) < PAGE_EVENTS) return
    const position = { epoch: ledger.epoch, lastEventId, json: JSON.stringify({ lastEventId }) }
    this.#stored = await this.#positions.swapPosition(this.#name, this.#stored?.json ?? null, position)
  }

  async release(): Promise<void> {
    await this.#positions.deletePosition(this.#name)
    this.#stored = null
  }
}

export function hasLeftEvents(ledger: Ledger): boolean {
  const { cursors, open, left } = ledger
  const hasLeftTask = left !== undefined && ownKeysOf(ledger).length < Object.keys(open).length
  return hasLeftTask || cursors.some(({ passedId }) => passedId !== cursors[0]?.passedId)
}
