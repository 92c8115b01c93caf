/* Chooses the tasks that a replica may start now: retries that are due, and then new events. It changes nothing that is stored. */

import type { BusEvent } from '../../../core/api/event.ts'
import { now } from '../../../util/timer.ts'
import type { Calls } from './calls.ts'
import type { Claim } from './claim.ts'
import { type EventSource, PAGE_EVENTS } from './event-source.ts'
import { gapOf, isGap, keyOf, type Ledger, type Task, taskIdOf } from './ledger.ts'
import type { Patterns } from './patterns.ts'
import type { Progress } from './progress.ts'
import { pauseAfter, type Retries } from './retries.ts'

export interface PlanParts {
  readonly claim: Claim
  readonly calls: Calls
  readonly source: EventSource
  readonly patterns: Patterns
  readonly progress: Progress
  readonly retries: Retries
  /** Of the open tasks, running or failed. */
  readonly limit: number
}

export class Plan {
  /** To be started once `ledger` is stored. */
  readonly tasks: Task[] = []
  /** The patterns that were removed, each with the event that it held up. */
  readonly abandoned = new Map<string, number>()
  /** An event is left to a replica with another pattern. */
  isWaitingForOther = false
  /** When there may be more to start, unless a call finishes or an event arrives before. */
  nextAt = Infinity
  readonly #parts: PlanParts
  readonly #waitingSince: number
  readonly #epoch: string
  readonly #open: Record<string, number>
  #passedId: number
  #patterns: readonly string[]

  /** `waitingSince`: when the plans before this one began to wait for another pattern, or `Infinity`. */
  constructor({ epoch, open, passedId, patterns }: Ledger, parts: PlanParts, waitingSince: number) {
    this.#waitingSince = waitingSince
    this.#parts = parts
    this.#epoch = epoch
    this.#open = { ...open }
    this.#passedId = passedId
    this.#patterns = patterns
  }

  get ledger(): Ledger {
    return { epoch: this.#epoch, passedId: this.#passedId, open: this.#open, patterns: this.#patterns }
  }

  async addRetries(): Promise<void> {
    const { claim, calls, retries, source, patterns } = this.#parts
    const { ledger } = this
    retries.follow(ledger, claim.changedAt, calls.isRunning)
    if (retries.isEmpty) return
    for (const [key, attempts] of Object.entries(this.#open)) {
      const dueAt = retries.dueAt(taskIdOf(ledger, key))
      if (!this.#mayStart) return
      if (dueAt > now()) {
        this.nextAt = Math.min(this.nextAt, dueAt)
        continue
      }
      const id = Number(key)
      const task = gapOf(key) ?? (await source.taskAt(id))
      const isOwn = isGap(task) || patterns.isOwn(task)
      // Its replica may be waiting for the retry.
      if (!isOwn && this.#leavesToOther(task, pauseAfter(attempts, 1))) continue
      delete this.#open[key]
      if (isGap(task) && !gapOf(key)) this.#add({ from: id, to: id }, 1)
      else if (isOwn) this.#add(task, attempts + 1)
    }
  }

  /** Looks at one page of events at most. */
  async addEventsUpTo(lastEventId: number): Promise<void> {
    const { claim, source, patterns, progress, limit } = this.#parts
    const stored = claim.ledger
    const lastId = Math.min(lastEventId, this.#passedId + PAGE_EVENTS)
    let room = limit - Object.keys(this.#open).length
    while (room > 0 && this.#mayStart && this.#passedId < lastEventId) {
      if (this.#passedId >= lastId) {
        this.nextAt = -Infinity
        return
      }
      const task = await source.taskAt(this.#passedId + 1)
      if (isGap(task) || patterns.isOwn(task)) {
        this.#add(task, 1)
        room--
      } else if (this.#leavesToOther(task, 0)) return
      else if (this.#continues(stored)) progress.skipNext(stored)
      this.#passedId = isGap(task) ? task.to : task.id
    }
  }

  get #mayStart(): boolean {
    return this.#parts.calls.size + this.tasks.length < this.#parts.limit
  }

  /** Whether the plan has passed exactly the events that the replica would pass without it. */
  #continues(stored: Ledger): boolean {
    const isSame = stored.epoch === this.#epoch && stored.patterns === this.#patterns
    return isSame && this.#parts.progress.passedIdOf(stored) === this.#passedId
  }

  #add(task: Task, attempt: number): void {
    this.#open[keyOf(task)] = attempt
    this.tasks.push(task)
  }

  /** Removes each pattern of the event whose replicas have let their time pass. */
  #leavesToOther(event: BusEvent, extraMs: number): boolean {
    const { claim, patterns } = this.#parts
    const pattern = patterns.otherFor(event, this.#patterns)
    if (pattern === undefined) return false
    // Only a reply shows that nothing has changed. And while calls run here, no other replica can act.
    const unchangedMs = claim.seenAt - Math.max(claim.changedAt, this.#waitingSince)
    if (claim.isMine || unchangedMs < patterns.patienceFor(pattern) + extraMs) {
      this.isWaitingForOther = true
      return true
    }
    this.#patterns = this.#patterns.filter((other) => other !== pattern)
    this.abandoned.set(pattern, event.id)
    return this.#leavesToOther(event, extraMs)
  }
}
