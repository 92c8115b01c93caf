/*
 * Follows the ids of a stream that a bus writes. It moves the stream's cursor, recognises events that came before, and
 * notices when the bus was replaced by another one.
 *
 * An id that is no cursor of a bus is not compared with others. The cursor moves to it as it is.
 */

import { readCursor } from '../../protocol/cursor.ts'

/** The data of a resync frame that the client makes itself, since no server announced what is missing. */
interface MissingEvents {
  /** The bus has another epoch, or an event is larger than `maxBufferSize`. */
  readonly reason: 'epoch_reset' | 'too_large'
  readonly lastDeliveredId?: number
  readonly earliestAvailableId: number
  /** Empty where the ids of the server have none. */
  readonly epoch: string
  readonly detail?: 'epoch_mismatch'
}

/** The data of a resync frame as it came. Any of it may be missing, or of another type. */
export interface ResyncData {
  readonly reason?: unknown
  readonly epoch?: unknown
  readonly earliestAvailableId?: unknown
  /** True where the server sends a snapshot next. */
  readonly snapshot?: unknown
}

export class CursorTracker {
  readonly #stream: { cursor: string | undefined }
  readonly #onEventsMissing: (data: MissingEvents) => void
  /** The epoch of the bus, once an id named it. Ids without one belong to it. */
  #epoch: string | undefined
  /** The last event, or −1 where it is not known. */
  #lastId: number
  /** The text in front of the number in the server's ids. Until an id came, a guess. */
  #prefix: string

  /** `onEventsMissing` is called when the cursor stands in front of the next event that can be had. */
  constructor(stream: { cursor: string | undefined }, onEventsMissing: (data: MissingEvents) => void) {
    const start = readCursor(stream.cursor ?? '')
    this.#stream = stream
    this.#onEventsMissing = onEventsMissing
    this.#epoch = start?.epoch
    this.#lastId = start?.id ?? -1
    this.#prefix = `${start?.epoch ?? ''}:`
  }

  /** Moves the cursor to the id of an event, or of a cursor block. Returns false for a duplicate, which moves nothing. */
  moveTo(id: string, isEvent: boolean): boolean {
    if (!this.#stepTo(id)) {
      const cursor = readCursor(id)
      if (cursor) {
        const { epoch = this.#epoch } = cursor
        if (epoch === this.#epoch && cursor.id <= this.#lastId) return false
        if (epoch !== this.#epoch && this.#epoch !== undefined) {
          this.#announceReset(epoch as string, isEvent ? cursor.id : cursor.id + 1)
        }
        this.#epoch = epoch
        this.#lastId = cursor.id
        this.#prefix = cursor.epoch === undefined ? '' : `${epoch}:`
      }
    }
    // An empty id clears the cursor (HTML standard, § 9.2.6).
    this.#stream.cursor = id || undefined
    return true
  }

  /** Moves the cursor after an event that is too large to be read. */
  skip(id: string): void {
    const epoch = this.#epoch
    const lastId = this.#lastId
    // Like a cursor block, an event that cannot be had is not available.
    if (!this.moveTo(id, false)) return
    const isAnnounced = epoch !== undefined && epoch !== this.#epoch
    if (!isAnnounced) this.#announceTooLarge(lastId)
  }

  /** Moves the cursor to the last event in a snapshot that is too large to be read. */
  skipSnapshot(id: string): void {
    this.startAt(id)
    this.#announceTooLarge(-1)
  }

  /** Moves the cursor to the last event in a snapshot, also downwards or into another epoch. */
  startAt(id: string): void {
    const cursor = readCursor(id)
    this.#epoch = cursor?.epoch
    this.#lastId = cursor?.id ?? -1
    this.#prefix = cursor?.epoch === undefined ? '' : `${cursor.epoch}:`
    this.#stream.cursor = id || undefined
  }

  /**
   * Moves the cursor in front of the first event that a resync frame names, also downwards. The cursor stays where the frame
   * names none, and where the server could not read the client's cursor: then a cursor block follows. It also stays where a
   * snapshot follows: a client that is cut off between the two must ask for both again.
   */
  resync(data: ResyncData | null | undefined): void {
    const { epoch, earliestAvailableId, reason, snapshot } = data ?? {}
    if (snapshot === true) return
    if (typeof epoch !== 'string' || typeof earliestAvailableId !== 'number') return
    const cursor = readCursor(`${epoch}:${earliestAvailableId - 1}`)
    if (!cursor) return
    this.#epoch = epoch
    this.#lastId = reason === 'invalid_cursor' ? -1 : cursor.id
    // A server that writes bare ids may not read others.
    if (this.#prefix) this.#prefix = `${epoch}:`
    if (this.#lastId >= 0) this.#stream.cursor = this.#prefix + this.#lastId
  }

  /** Steps to an id if it is the one after the last, and returns whether it is. Saves a fifth of reading an event. */
  #stepTo(id: string): boolean {
    const prefix = this.#prefix
    if (id.length === prefix.length) return false
    let number = 0
    for (let at = prefix.length; at < id.length; at++) {
      const digit = id.charCodeAt(at) - 48
      if (digit < 0 || digit > 9) return false
      number = number * 10 + digit
    }
    // `startsWith` takes twice as long.
    if (number !== this.#lastId + 1 || id.slice(0, prefix.length) !== prefix) return false
    this.#lastId = number
    return true
  }

  #announceTooLarge(lastDeliveredId: number): void {
    this.#onEventsMissing({
      reason: 'too_large',
      ...(lastDeliveredId >= 0 && { lastDeliveredId }),
      earliestAvailableId: this.#lastId + 1,
      epoch: this.#epoch ?? '',
    })
  }

  #announceReset(epoch: string, earliestAvailableId: number): void {
    this.#stream.cursor = `${epoch}:${earliestAvailableId - 1}`
    this.#onEventsMissing({
      reason: 'epoch_reset',
      ...(this.#lastId >= 0 && { lastDeliveredId: this.#lastId }),
      earliestAvailableId,
      epoch,
      detail: 'epoch_mismatch',
    })
  }
}
