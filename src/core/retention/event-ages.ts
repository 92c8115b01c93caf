/* `maxAgeMs` for a ring. Times are kept beside the events, which keep their shape: one mark for each millisecond that has any. */

import { Deadline } from '../../util/deadline.ts'
import { after } from '../../util/timer.ts'

/**
 * Reading the clock would add a fifth to a publish. After this many events within one millisecond, it is read once for so many, until
 * timers run again. The others get an earlier time, never a later one.
 */
const BURST = 64

interface AgingRing {
  readonly earliestKnownId: number
  readonly lastId: number
  trim(toId: number): void
}

export class EventAges {
  readonly #ring: AgingRing
  readonly #maxAgeMs: number
  readonly #deadline = new Deadline(() => this.#sweep())
  /** The marks from `#oldest` on. The events from each first ID up to the next were published at its time. */
  #firstIds: number[] = []
  #times: number[] = []
  #oldest = 0
  #eventsInMark = 0
  /** How many more events join the last mark without a look at the clock. */
  #untimedLeft = 0
  #isBurstOpen = false

  constructor(ring: AgingRing, maxAgeMs: number) {
    this.#ring = ring
    this.#maxAgeMs = maxAgeMs
  }

  /** Records the time of the ring's last event. */
  note(): void {
    if (this.#untimedLeft > 0) this.#untimedLeft--
    else this.#mark(Date.now())
  }

  /** Trims the events that have reached the maximum age. */
  expire(): void {
    const limit = Date.now() - this.#maxAgeMs
    const oldest = this.#oldest
    while ((this.#times[this.#oldest] ?? Infinity) <= limit) this.#oldest++
    if (this.#oldest === oldest) return
    this.#untimedLeft = 0
    this.#compact()
    this.#ring.trim((this.#firstIds[this.#oldest] ?? Infinity) - 1)
  }

  /** The ring has nothing left to delete. Replays in progress still call `expire`. */
  stop(): void {
    this.#deadline.set(Infinity)
  }

  #mark(time: number): void {
    const times = this.#times
    if (times[times.length - 1] === time) {
      if (++this.#eventsInMark >= BURST) this.#openBurst()
      return
    }
    // The clock was set back. The earlier events must not wait for it.
    let at = times.length
    while (at > this.#oldest && (times[at - 1] as number) > time) times[--at] = time
    if (at === this.#oldest) this.#deadline.set(time + this.#maxAgeMs)
    this.#firstIds.push(this.#ring.lastId)
    times.push(time)
    this.#eventsInMark = 1
    // Marks of events that have left the ring are merged and not dropped, since a slow replay may still hold those events. They
    // expire with the oldest of them.
    while ((this.#firstIds[this.#oldest + 2] ?? Infinity) <= this.#ring.earliestKnownId) {
      times[this.#oldest + 1] = times[this.#oldest++] as number
    }
    this.#compact()
  }

  #openBurst(): void {
    this.#untimedLeft = BURST
    if (this.#isBurstOpen) return
    this.#isBurstOpen = true
    after(0, () => {
      this.#isBurstOpen = false
      this.#untimedLeft = 0
    })
  }

  #compact(): void {
    if (this.#oldest * 2 < this.#times.length) return
    this.#firstIds = this.#firstIds.slice(this.#oldest)
    this.#times = this.#times.slice(this.#oldest)
    this.#oldest = 0
  }

  #sweep(): void {
    this.expire()
    this.#deadline.set((this.#times[this.#oldest] ?? Infinity) + this.#maxAgeMs)
  }
}
