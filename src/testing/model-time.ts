/* The time of one scenario of `checkBus`, which passes through a fake clock, in real time, or both. */

import { realNow, waitAtMost } from './property.ts'

/** Bounds on the milliseconds that have passed for the bus. */
export interface Moment {
  readonly least: number
  readonly most: number
}

export class ModelTime {
  readonly #advanceTime: (ms: number) => unknown
  #advancedMs = 0
  /** The part of `#advancedMs` that took no real time. */
  #skippedMs = 0

  constructor(advanceTime = (ms: number): unknown => waitAtMost(ms, new Promise(() => {}))) {
    this.#advanceTime = advanceTime
  }

  get now(): Moment {
    return { least: this.#advancedMs, most: realNow() + this.#skippedMs }
  }

  async advance(ms: number): Promise<void> {
    const startedAt = realNow()
    await this.#advanceTime(ms)
    this.#advancedMs += ms
    this.#skippedMs += Math.max(0, ms - (realNow() - startedAt))
  }
}
