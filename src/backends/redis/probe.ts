/* Paces the pings of a subscriber connection, which would otherwise never notice that the network has dropped it. */

import { after } from '../../util/timer.ts'
import type { WatchedStream } from './watched-stream.ts'

const SHORTEST_PERIOD_MS = 5000

/** Follows the shortest `checkIntervalMs` of the buses that are read. Without one, it holds no timer. */
export class Probe {
  readonly #streams: ReadonlyMap<string, WatchedStream>
  readonly #ping: () => void
  #periodMs = Infinity
  #cancel = () => {}

  constructor(streams: ReadonlyMap<string, WatchedStream>, ping: () => void) {
    this.#streams = streams
    this.#ping = ping
  }

  /** To be called when a stream may have gained a reader. */
  include(stream: WatchedStream): void {
    if (periodOf(stream) < this.#periodMs) this.#schedule(periodOf(stream))
  }

  stop(): void {
    this.#schedule(Infinity)
  }

  #schedule(periodMs: number): void {
    this.#cancel()
    this.#periodMs = periodMs
    this.#cancel = after(periodMs, () => {
      let nextMs = Infinity
      for (const stream of this.#streams.values()) nextMs = Math.min(nextMs, periodOf(stream))
      this.#schedule(nextMs)
      if (nextMs <= periodMs) this.#ping()
    })
  }
}

function periodOf(stream: WatchedStream): number {
  return Math.max(stream.checkIntervalMs, SHORTEST_PERIOD_MS)
}
