/*
 * Learns how often a server sends heartbeats, and so how long a silence means that the connection is dead.
 *
 * A server of this package states the interval in its first comment, `: heartbeat <ms>`. The interval of others is measured. For
 * a server that sends no heartbeats there is no limit, however quiet it is.
 */

import { now } from '../../util/timer.ts'

/** Intervals without a byte. By then two heartbeats are missing, and the second is late by almost half an interval. */
const INTERVALS_TO_GIVE_UP = 2.4
/** Keeps a stream with very frequent heartbeats from being cut because one of the two ends was busy. */
const MIN_LIMIT_MS = 1000
/** Comments that come together are one heartbeat, or the greeting of a server. */
const SAME_HEARTBEAT_MS = 50
/** The interval of a bus that does not state it. */
const BUS_INTERVAL_MS = 8000

const NAMED_HEARTBEAT = /^(heartbeat|hb|ping|keep-?alive)\b/i

export class HeartbeatMonitor {
  /** Milliseconds between two heartbeats; `Infinity` where that is not known. */
  intervalMs = Infinity
  readonly #isBus: boolean
  readonly #startedAt = now()
  /** The server has stated its interval. */
  isStated = false
  #lastAt = -Infinity
  #lastDistanceMs = Infinity

  /** Begins with a connection. `isBus`: the server is one of this package, perhaps of a version that states no interval. */
  constructor(isBus: boolean) {
    this.#isBus = isBus
  }

  /** The silence after which the connection is dead. */
  get limitMs(): number {
    return Math.max(MIN_LIMIT_MS, Math.ceil(this.intervalMs * INTERVALS_TO_GIVE_UP))
  }

  onComment(comment: string): void {
    const text = comment.trim()
    const stated = /^heartbeat (\d+)$/.exec(text)
    if (stated) {
      this.isStated = true
      this.intervalMs = Number(stated[1]) || Infinity
    } else this.#measure(NAMED_HEARTBEAT.test(text))
  }

  /** Some servers send an event as a heartbeat. */
  onEvent(name: string): void {
    if (NAMED_HEARTBEAT.test(name)) this.#measure(true)
  }

  /**
   * Takes the longer of the last two distances. So a comment that comes at another time makes no rhythm, nor do heartbeats that were
   * held up and come together.
   */
  #measure(isNamed: boolean): void {
    const time = now()
    const distanceMs = time - this.#lastAt
    if (this.isStated || distanceMs < SAME_HEARTBEAT_MS) return
    if (this.#isBus && isNamed && this.intervalMs === Infinity) {
      this.intervalMs = this.#lastDistanceMs = Math.max(BUS_INTERVAL_MS, time - this.#startedAt)
    } else {
      this.intervalMs = Math.max(distanceMs, this.#lastDistanceMs)
      this.#lastDistanceMs = distanceMs
    }
    this.#lastAt = time
  }
}
