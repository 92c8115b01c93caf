/*
 * The periodic safety check. It finds changes that no hint announced: a lost hint, a deleted log, a writer that sends none.
 * Buses with the same period share one timer. At most 100 of them are checked in a second, so the cost is bounded and only the
 * delay grows with their number.
 */

import { SharedTimer } from '../../../util/shared-timer.ts'
import { now } from '../../../util/timer.ts'

const LONGEST_TICK_MS = 1000
const CHECKS_PER_TICK = 100

export interface Swept {
  readonly hasCustomDriver?: boolean
  onSweep(): void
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
    let left = Math.ceil((CHECKS_PER_TICK * this.#tickMs) / LONGEST_TICK_MS)
    for (const [member, dueTick] of this.#due) {
      if (dueTick > this.#tick || left-- === 0) break
      this.#due.delete(member)
      this.add(member)
      member.onSweep()
    }
  }
}

const sweeps = /* @__PURE__ */ new Map<string, Sweep>()

/** Custom drivers have their own timers, since they may need the async context in which those were started. */
function keyOf({ hasCustomDriver }: Swept, periodMs: number): string {
  return `${hasCustomDriver ? 'custom' : 'built-in'} ${periodMs}`
}

/** Does nothing if the period is `Infinity`. */
export function joinSweep(member: Swept, periodMs: number): void {
  if (periodMs === Infinity) return
  const key = keyOf(member, periodMs)
  const sweep = sweeps.get(key) ?? new Sweep(periodMs)
  sweeps.set(key, sweep)
  sweep.add(member)
}

export function leaveSweep(member: Swept, periodMs: number): void {
  const key = keyOf(member, periodMs)
  if (sweeps.get(key)?.delete(member)) sweeps.delete(key)
}
