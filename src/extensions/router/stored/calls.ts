/* The calls that a stored handler has started in this replica. */

import { ownCopyOf } from '../../../bus-internals/own-copy.ts'
import type { BusEvent } from '../../../core/api/event.ts'
import { captureContext } from '../../../util/async-context.ts'
import { after, now } from '../../../util/timer.ts'
import { type GroupMember, HandlerCall, type HandlerGroup } from '../handler-group.ts'
import type { SubscriberSettings } from '../handler-options.ts'
import type { Reporter } from '../reporter.ts'
import { hung } from './errors.ts'
import { isGap, type Task } from './ledger.ts'

/** A call is reported when it has run for this long, and again whenever its time has doubled. */
const HUNG_MS = 30_000

class StoredCall extends HandlerCall {
  readonly task: Task
  readonly startedAt = now()
  reportAt = this.startedAt + HUNG_MS
  isAborted = false
  readonly #attempt: number
  #controller: AbortController | undefined

  constructor(subscriber: GroupMember, task: Task, attempt: number) {
    super(subscriber, task as BusEvent)
    this.task = task
    this.#attempt = attempt
  }

  override get attempt(): number {
    return this.#attempt
  }

  override get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.isAborted) this.#controller.abort()
    return this.#controller.signal
  }

  /** It may have returned early because of its signal, unless it has closed the subscriber itself and so has a ticket. */
  get wasInterrupted(): boolean {
    return this.isAborted && this.#controller !== undefined && this.ticket === undefined
  }

  abort(): void {
    this.isAborted = true
    this.#controller?.abort()
  }
}

interface CallsOwner {
  readonly member: GroupMember
  readonly group: HandlerGroup
  readonly settings: SubscriberSettings
  readonly reporter: Reporter
  onSettled(taskId: string, attempt: number, hasSucceeded: boolean): void
}

export class Calls {
  /** A handler has been called, and has not returned yet. */
  isCalling = false
  readonly #owner: CallsOwner
  readonly #running = new Map<string, StoredCall>()
  /** For the listeners of a call's signal. */
  readonly #context = captureContext()
  #cancelWatch: (() => void) | undefined

  constructor(owner: CallsOwner) {
    this.#owner = owner
  }

  get size(): number {
    return this.#running.size
  }

  readonly isRunning = (taskId: string): boolean => this.#running.has(taskId)

  start(taskId: string, task: Task, attempt: number): void {
    const { member, group, reporter, onSettled } = this.#owner
    const call = new StoredCall(member, task, attempt)
    this.#running.set(taskId, call)
    this.#cancelWatch ??= after(HUNG_MS, this.#reportHung)
    this.isCalling = true
    group.isCurrentWaiting = false
    const result = this.#invoke(call)
    this.isCalling = false
    group.track(call)
    const settle = (hasSucceeded: boolean): void => {
      this.#running.delete(taskId)
      group.calls.delete(call)
      onSettled(taskId, attempt, hasSucceeded)
    }
    call.finished = result.then(
      () => settle(!call.wasInterrupted),
      (error) => {
        reporter.error(error, isGap(task) ? undefined : task)
        settle(false)
      },
    )
  }

  abortAll(): void {
    for (const call of this.#running.values()) this.#context(() => call.abort())
  }

  /** Resolves when all calls but the caller have finished. See `HandlerGroup.waitFor`. */
  waitForOthers(caller: HandlerCall | undefined): Promise<void> {
    const { member, group } = this.#owner
    if (!caller) group.isCurrentWaiting = true
    return group.waitFor(new Set([...group.calls].filter(({ subscriber }) => subscriber === member)), caller)
  }

  stopTimer(): void {
    this.#cancelWatch?.()
  }

  async #invoke(call: StoredCall): Promise<unknown> {
    const { settings, reporter } = this.#owner
    const { handler, onGap = (gap) => reporter.gap(gap) } = settings
    return isGap(call.task) ? onGap(call.task) : handler(ownCopyOf(call.task) as never, call)
  }

  /** One report stands for all calls that are due, since they usually wait for the same thing. */
  readonly #reportHung = (): void => {
    const time = now()
    const calls = [...this.#running.values()]
    const due = calls.filter(({ reportAt }) => reportAt <= time)
    for (const call of due) call.reportAt = 2 * time - call.startedAt
    const nextAt = Math.min(time + HUNG_MS, ...calls.map(({ reportAt }) => reportAt))
    this.#cancelWatch = calls.length > 0 ? after(nextAt - time, this.#reportHung) : undefined
    const [oldest] = due
    if (!oldest) return
    const { settings, reporter } = this.#owner
    const { task, startedAt } = oldest
    reporter.error(hung(settings.storeAs as string, task, time - startedAt), isGap(task) ? undefined : task)
  }
}
