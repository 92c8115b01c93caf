/*
 * Notices when another process has died, and ends the runs whose handlers it ran.
 *
 * While a process has unfinished runs, it publishes a heartbeat every 1.5 seconds, on one bus for all runs. Another process counts as
 * lost once this one has received five of its own heartbeats since that one's last. Counting heartbeats instead of seconds means that
 * no process is declared dead while the backend is unavailable to all of them.
 */

import { SubscriptionReader } from '../../bus-internals/subscription-reader.ts'
import type { BusLike } from '../../core/api/bus-like.ts'
import { pause } from '../../util/timer.ts'
import type { Run } from './run.ts'

const HEARTBEAT_MS = 1500
/** Fewer would take a 3 s outage of one process for its death, and more would exceed the documented 10 s. */
const HEARTBEATS_UNTIL_LOST = 5

export class Processes {
  readonly #processId: string
  readonly #open: () => BusLike | Promise<BusLike>
  readonly #runs = new Set<Run>()
  /** For each process, the value of `#ownHeartbeats` when its last heartbeat came, or when its first run was opened here. */
  readonly #lastSeen = new Map<string, number>()
  #ownHeartbeats = 0
  #bus: BusLike | undefined
  #heartbeats: SubscriptionReader | undefined
  #isBeating = false

  constructor(processId: string, open: () => BusLike | Promise<BusLike>) {
    this.#processId = processId
    this.#open = open
  }

  /**
   * Sends heartbeats until the run is over, and ends it if its process is lost. Also while nobody reads it: a client whose
   * connections all drop after a second would never learn of that.
   */
  add(run: Run): void {
    this.#runs.add(run)
    if (!this.#isBeating) void this.#beat()
  }

  delete(run: Run): void {
    this.#runs.delete(run)
  }

  async #beat(): Promise<void> {
    this.#isBeating = true
    for (const run of this.#runs) if (run.end) this.#runs.delete(run)
    if (this.#runs.size === 0) {
      this.#isBeating = false
      this.#lastSeen.clear()
      this.#closeBus()
      return
    }
    // Started first, so that the round trips to a distant backend do not add up.
    const interval = pause(HEARTBEAT_MS)
    try {
      if (this.#heartbeats?.hasEnded) this.#closeBus()
      this.#bus ??= this.#listen(await this.#open())
      await this.#bus.publish({ type: 'alive', data: this.#processId })
    } catch {
      // The backend is unavailable. The next heartbeat tries again.
    }
    await interval
    void this.#beat()
  }

  #listen(bus: BusLike): BusLike {
    const heartbeats = new SubscriptionReader(bus.subscribe({ onEvicted: 'resume', warnings: false }), () =>
      read(),
    )
    const read = () => {
      for (let heartbeat = heartbeats.next(); heartbeat; heartbeat = heartbeats.next()) {
        if (heartbeat.type === 'alive') this.#hear(heartbeat.data as string)
      }
    }
    this.#heartbeats = heartbeats
    read()
    return bus
  }

  #closeBus(): void {
    const bus = this.#bus
    this.#bus = this.#heartbeats = undefined
    void bus?.close({ drain: false })
  }

  #hear(processId: string): void {
    this.#lastSeen.set(processId, this.#ownHeartbeats)
    if (processId !== this.#processId) return
    this.#ownHeartbeats++
    for (const run of this.#runs) {
      if (run.claim && !run.end && run.isRemote && this.#isLost(run.claim.processId)) {
        run.log.publish('end', { how: 'writer_lost' }).catch(() => {})
        run.endWith('writer_lost')
      }
    }
  }

  #isLost(processId: string): boolean {
    const seen = this.#lastSeen.get(processId)
    if (seen === undefined) this.#lastSeen.set(processId, this.#ownHeartbeats)
    return seen !== undefined && this.#ownHeartbeats - seen >= HEARTBEATS_UNTIL_LOST
  }
}
