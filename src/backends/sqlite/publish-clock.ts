/* The time of a publish, for `maxAgeMs`. */

/**
 * Reading the clock would add a tenth to a publish in a burst. Once this many events share a millisecond, it is read once for so many,
 * until the turn ends. The others get an earlier time, never a later one.
 */
const BURST = 16

export class PublishClock {
  #time = 0
  /** How many events of this turn have that time. */
  #count = 0

  read(): number {
    if (this.#count < BURST || this.#count % BURST === 0) {
      const time = Date.now()
      if (time !== this.#time) this.#count = 0
      this.#time = time
    }
    this.#count++
    return this.#time
  }

  endTurn(): void {
    this.#count = 0
  }
}
