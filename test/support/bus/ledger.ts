/** Adds to the ordering rules of `./testing` what only our own buses promise: exact figures in every control frame. */

import { type Frame, isControlFrame } from '../../../src/index.ts'
import { ConsumerPosition } from '../../../src/testing/position.ts'

export interface Cursor {
  readonly lastEventId: number
  readonly epoch: string
}

interface LedgerOptions {
  /** A gap may be told in the middle of a stream, too. */
  resyncAnywhere?: boolean
  /** Whether the client's filter refuses that event. */
  hides?: (epoch: string, id: number) => boolean
}

export class Ledger {
  #epoch: string
  readonly #position: ConsumerPosition
  #replayed: number | undefined
  #lastReplayed: number | undefined
  readonly #resyncAnywhere: boolean
  readonly #hides: (epoch: string, id: number) => boolean

  /** Opens the books in front of `firstId`. */
  constructor(
    epoch: string,
    firstId: number,
    { resyncAnywhere = false, hides = () => false }: LedgerOptions = {},
  ) {
    this.#epoch = epoch
    this.#position = new ConsumerPosition(firstId - 1, (after) => {
      let id = after + 1
      while (hides(this.#epoch, id)) id++
      return id
    })
    this.#resyncAnywhere = resyncAnywhere
    this.#hides = hides
  }

  /** Where the client goes on. */
  get cursor(): Cursor {
    return { lastEventId: this.#position.id as number, epoch: this.#epoch }
  }

  /** A new stream begins; with a replay, exactly one `replay_complete` is due before any live event. */
  opened(options: { replay: boolean }): void {
    this.#replayed = options.replay ? 0 : undefined
    this.#lastReplayed = undefined
  }

  /** Enters one frame; throws where it contradicts the books. */
  enter(frame: Frame): void {
    if (!isControlFrame(frame)) this.#delivered(frame.id as number)
    else if (frame.type === 'state_resync_required') this.#lost(frame.data)
    else if (frame.type === 'replay_complete') this.#replayComplete(frame.data)
    else if (frame.type === 'client_evicted') this.#evicted(frame.data.droppedAfter)
  }

  /** Whether the client has every event up to `id` that it wants, and none after it. */
  #standsAt(id: unknown): boolean {
    return typeof id === 'number' && id >= this.cursor.lastEventId && id < this.#position.due
  }

  #delivered(id: number): void {
    if (this.#hides(this.#epoch, id)) throw new Error(`event ${id} should have been filtered out`)
    this.#position.receive(id)
    if (this.#replayed === undefined) return
    this.#replayed++
    this.#lastReplayed = id
  }

  #lost(data: {
    reason: string
    lastDeliveredId?: number
    earliestAvailableId: number
    epoch: string
  }): void {
    if (this.#replayed !== 0 && !this.#resyncAnywhere) {
      throw new Error(`${data.reason} announced in the middle of a stream`)
    }
    if (!this.#standsAt(data.lastDeliveredId)) {
      throw new Error(`told to have ${data.lastDeliveredId}, has ${this.cursor.lastEventId}`)
    }
    const reset = data.reason === 'epoch_reset'
    if (reset !== (data.epoch !== this.#epoch)) throw new Error(`${data.reason} in epoch ${data.epoch}`)
    if (!reset && data.earliestAvailableId <= (data.lastDeliveredId as number) + 1)
      throw new Error('a gap was announced that is none')
    this.#epoch = data.epoch
    this.#position.restartAt(data.earliestAvailableId - 1)
  }

  #replayComplete(data: { replayedCount: number; lastReplayedEventId?: number }): void {
    if (data.replayedCount !== this.#replayed || data.lastReplayedEventId !== this.#lastReplayed) {
      throw new Error(
        `replay of ${this.#replayed} up to ${this.#lastReplayed} told as ${JSON.stringify(data)}`,
      )
    }
    this.#replayed = undefined
  }

  #evicted(droppedAfter: number): void {
    if (!this.#standsAt(droppedAfter)) {
      throw new Error(`dropped after ${droppedAfter}, has ${this.cursor.lastEventId}`)
    }
  }

  /** Throws unless every id up to `lastId` of `epoch` is accounted for. */
  close(epoch: string, lastId: number): void {
    if (epoch !== this.#epoch) throw new Error(`the books are in epoch ${this.#epoch}, the bus in ${epoch}`)
    if (!this.#standsAt(lastId))
      throw new Error(`${lastId} published, ${this.cursor.lastEventId} accounted for`)
  }
}
