/*
 * Notices when another process has died, and ends the runs whose handlers it ran.
 *
 * While a process has runs that are not over, it gives a sign of life every 1.5 seconds, on one bus for all runs. A process is lost
 * when five of our own signs have come back since its last one. This counts signs, not seconds: while the bus is away, no signs
 * come back, and no process is taken for dead.
 */

import { SubscriptionReader } from '../../bus-internals/subscription-reader.ts'
import type { BusLike } from '../../core/bus-like.ts'
import { pause } from '../../util/timer.ts'
import type { Run } from './run.ts'

const SIGN_EVERY_MS = 1500
/** Fewer would take a 3 s outage of one process for its death, and more would exceed the documented 10 s. */
const SIGNS_UNTIL_LOST = 5

export class Processes {
  readonly #processId: string
  readonly #open: () => BusLike | Promise<BusLike>
  readonly #runs = new Set<Run>()
  /** For each process, the value of `#ownSigns` when its last sign came, or when its first run was opened here. */
  readonly #lastSeen = new Map<string, number>()
  #ownSigns = 0
  #bus: BusLike | undefined
  #signs: SubscriptionReader | undefined
  #isBeating = false

  constructor(processId: string, open: () => BusLike | Promise<BusLike>) {
    this.#processId = processId
    this.#open = open
  }

  /**
   * Gives signs of life until the run is over, and ends it if its process is lost. Also while nobody reads it: a client whose
   * connections are all cut after a second would never learn of that.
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
    const interval = pause(SIGN_EVERY_MS)
    try {
      if (this.#signs?.hasEnded) this.#closeBus()
      this.#bus ??= this.#listen(await this.#open())
      await this.#bus.publish({ type: 'alive', data: this.#processId })
    } catch {
      // The bus is away. The next sign tries again.
    }
    await interval
    void this.#beat()
  }

  #listen(bus: BusLike): BusLike {
    const signs = new SubscriptionReader(bus.subscribe({ onEvicted: 'resume', warnings: false }), () =>
      read(),
    )
    const read = () => {
      for (let sign = signs.next(); sign; sign = signs.next()) {
        if (sign.type === 'alive') this.#hear(sign.data as string)
      }
    }
    this.#signs = signs
    read()
    return bus
  }

  #closeBus(): void {
    const bus = this.#bus
    this.#bus = this.#signs = undefined
    void bus?.close({ drain: false })
  }

  #hear(processId: string): void {
    this.#lastSeen.set(processId, this.#ownSigns)
    if (processId !== this.#processId) return
    this.#ownSigns++
    for (const run of this.#runs) {
      if (run.claim && !run.end && run.isRemote && this.#isLost(run.claim.processId)) {
        run.log.publish('end', { how: 'writer_lost' }).catch(() => {})
        run.endWith('writer_lost')
      }
    }
  }

  #isLost(processId: string): boolean {
    const seen = this.#lastSeen.get(processId)
    if (seen === undefined) this.#lastSeen.set(processId, this.#ownSigns)
    return seen !== undefined && this.#ownSigns - seen >= SIGNS_UNTIL_LOST
  }
}
