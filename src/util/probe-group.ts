/*
 * Paces the probes of logs that have the same fault on the same backend, so that an outage costs the same for any number of them.
 *
 * A few are probed each second, and each success starts several more at once. Every log recovers by its own probe only, and no probe
 * waits for another, so a log that stays broken or silent does not block the rest.
 */

import { SharedTimer } from './shared-timer.ts'
import { now } from './timer.ts'

const ROUND_MS = 1000
const PROBES_PER_ROUND = 2
/** Enough for a recovery to spread through a group in which most logs stay broken. */
const PROBES_PER_SUCCESS = 16
/** Steps of this share of a list cover it evenly, and never linger among neighbors, which tend to fail together. */
const GOLDEN_RATIO = 0.618033988749895

export interface Probed {
  /** While this is false, its turn goes to another member. */
  isReady(): boolean
  /** Resolves if the fault is over. The member stays in its group until it leaves. */
  probe(): Promise<unknown>
}

export interface Membership {
  /** Whether the group has too many members to probe each in every round. */
  isCrowded(): boolean
  leave(): void
}

class ProbeGroup {
  /** The oldest fault first. */
  readonly #members = new Set<Probed>()
  readonly #running = new Set<Probed>()
  readonly #timer = new SharedTimer(now, () => this.#startRound())
  /** The members that have not had a turn in this round. */
  #untried: Probed[] = []
  /** A position in that list, from 0 to 1. */
  #position = 0

  get size(): number {
    return this.#members.size
  }

  add(member: Probed): void {
    this.#members.add(member)
    this.#timer.fireWithin(ROUND_MS)
  }

  /** Returns whether that was the last member, which stops the group. */
  delete(member: Probed): boolean {
    if (!this.#members.delete(member) || this.size > 0) return false
    this.#timer.stop()
    this.#untried = []
    return true
  }

  #startRound(): void {
    this.#timer.fireWithin(ROUND_MS)
    this.#untried = [...this.#members].filter((member) => !this.#running.has(member) && member.isReady())
    this.#probeSome(PROBES_PER_ROUND)
  }

  /** Starts with the newest fault, which is the most likely to be brief. */
  #probeSome(count: number): void {
    for (let started = 0; started < count && this.#untried.length > 0;) {
      const [member] = this.#untried.splice(started === 0 ? -1 : this.#nextIndex(), 1) as [Probed]
      if (!this.#members.has(member)) continue
      started++
      void this.#probe(member)
    }
  }

  #nextIndex(): number {
    this.#position = (this.#position + GOLDEN_RATIO) % 1
    return Math.floor(this.#position * this.#untried.length)
  }

  async #probe(member: Probed): Promise<void> {
    this.#running.add(member)
    try {
      await member.probe()
      this.#probeSome(PROBES_PER_SUCCESS)
    } catch {
      // The fault was reported when it began.
    }
    this.#running.delete(member)
  }
}

const groupsByBackend = /* @__PURE__ */ new WeakMap<object, Map<string, ProbeGroup>>()

export function joinProbeGroup(backend: object, fault: string, member: Probed): Membership {
  const groups = groupsByBackend.get(backend) ?? new Map<string, ProbeGroup>()
  const group = groups.get(fault) ?? new ProbeGroup()
  groupsByBackend.set(backend, groups.set(fault, group))
  group.add(member)
  return {
    isCrowded: () => group.size > PROBES_PER_ROUND,
    leave() {
      if (group.delete(member)) groups.delete(fault)
    },
  }
}
