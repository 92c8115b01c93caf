/*
 * The periodic safety check. It finds changes that no hint announced: a lost hint, a deleted log, a writer that sends none.
 * Buses with the same period share one timer. At most 100 of them are checked in a second, so the cost is bounded and only the
 * delay grows with their number.
 */

import { SharedTimer } from '../../util/shared-timer.ts'
import { after, now } from '../../util/timer.ts'

const LONGEST_TICK_MS = 1000
const CHECKS_PER_TICK = 100
const MS_PER_CHECK = LONGEST_TICK_MS / CHECKS_PER_TICK

interface Swept {
  /** The checks of such members are spread over the tick. The others cost less if they are sent together. */
  readonly needsSpacing?: boolean | undefined
  onChange(): void
}

class Sweep {
  /** The tick at which each member is due, the earliest first. */
  readonly #due = new Map<Swept, number>()
  readonly #ticksPerPeriod: number
  readonly #tickMs: number
  #tick = 0
  readonly #timer = new SharedTimer(now, () => this.#run())

  constructor(periodMs: number) {
    this.#ticksPerPeriod = Math.ceil(periodMs / LONGEST_TICK_MS)
    this.#tickMs = Math.ceil(periodMs / this.#ticksPerPeriod)
  }

  add(member: Swept): void {
    this.#due.set(member, this.#tick + this.#ticksPerPeriod)
    this.#timer.fireWithin(this.#tickMs)
  }

  /** Returns whether that was the last member, which stops the sweep. */
  delete(member: Swept): boolean {
    this.#due.delete(member)
    if (this.#due.size > 0) return false
    this.#timer.stop()
    return true
  }

  #run(): void {
    this.#tick++
    this.#timer.fireWithin(this.#tickMs)
    let left = Math.ceil(this.#tickMs / MS_PER_CHECK)
    let spaced = 0
    for (const [member, dueTick] of this.#due) {
      if (dueTick > this.#tick || left-- === 0) break
      this.#due.delete(member)
      this.add(member)
      const delayMs = member.needsSpacing ? MS_PER_CHECK * spaced++ : 0
      if (delayMs === 0) member.onChange()
      else after(delayMs, () => this.#due.has(member) && member.onChange())
    }
  }
}

const sweeps = /* @__PURE__ */ new Map<number, Sweep>()

/** Does nothing if the period is `Infinity`. */
export function joinSweep(member: Swept, periodMs: number): void {
  if (periodMs === Infinity) return
  const sweep = sweeps.get(periodMs) ?? new Sweep(periodMs)
  sweeps.set(periodMs, sweep)
  sweep.add(member)
}

export function leaveSweep(member: Swept, periodMs: number): void {
  if (sweeps.get(periodMs)?.delete(member)) sweeps.delete(periodMs)
}
