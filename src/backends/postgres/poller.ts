/* Stands in for `LISTEN`. It asks about the keys of buses that have not paused, and sends nothing while there are none. */

import { now, pause } from '../../util/timer.ts'
import type { Query } from './connection.ts'
import type { WatchersByKey } from './watchers.ts'

const SHORTEST_PAUSE_MS = 100
const LONGEST_PAUSE_MS = 5000
/** With many keys, a poll is followed by a pause this many times as long. */
const PAUSE_FACTOR = 10

export class Poller {
  readonly #followed: WatchersByKey
  readonly #query: Query
  /** The state of each log at the last poll. */
  #marks = new Map<string, string>()
  #isFirstPoll = true
  #isRunning = false
  #isStopped = false

  /** A failed query stops the poller. */
  constructor(followed: WatchersByKey, query: Query) {
    this.#followed = followed
    this.#query = query
  }

  /** Polls until every bus has paused. */
  resume(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    this.#run().catch(() => this.stop())
  }

  stop(): void {
    this.#isStopped = true
  }

  async #run(): Promise<void> {
    while (!this.#isStopped && !this.#followed.isEmpty) {
      const startedAt = now()
      await this.#poll()
      const pauseMs = Math.max(SHORTEST_PAUSE_MS, PAUSE_FACTOR * (now() - startedAt))
      await pause(Math.min(pauseMs, LONGEST_PAUSE_MS))
    }
    this.#marks.clear()
    this.#isRunning = false
  }

  async #poll(): Promise<void> {
    const marks = new Map(this.#followed.keys().map((key) => [key, this.#marks.get(key) ?? '']))
    this.#marks = marks
    const sql = 'select * from resumable_bus.poll($1, $2)'
    const changes = (await this.#query(sql, [[...marks.keys()], [...marks.values()]])) as [string, string][]
    if (this.#isStopped) return
    for (const [key, mark] of changes) {
      marks.set(key, mark)
      for (const watcher of this.#followed.of(key)) {
        // The first poll reports every log. It is part of the catch-up after a reconnect, which lets publishes go first.
        if (this.#isFirstPoll) watcher.onAvailable()
        else watcher.onChange()
      }
    }
    this.#isFirstPoll = false
  }
}
