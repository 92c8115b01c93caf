/* Deadlines for thousands of objects, on one timer. It keeps neither the process nor those objects alive. */

import { SharedTimer } from './shared-timer.ts'
import { createFinalizer, type Weak, weakly } from './weak.ts'

/** Each run visits every deadline, so runs are at least this far apart. */
const MIN_PAUSE_MS = 1000
/** Timers stand still while a machine sleeps, and the wall clock does not. */
const MAX_PAUSE_MS = 60_000

const dueAt = /* @__PURE__ */ new Map<Weak<Deadline>, number>()
const timer = /* @__PURE__ */ new SharedTimer(() => Date.now(), runDue)
const finalizer = /* @__PURE__ */ createFinalizer((reference: Weak<Deadline>) => dueAt.delete(reference))

/** Runs a task up to a second after a time of the wall clock, unless its owner was garbage collected. The task must not throw. */
export class Deadline {
  readonly task: () => void
  readonly #reference = weakly(this)

  constructor(task: () => void) {
    this.task = task
    finalizer?.register(this, this.#reference)
  }

  /** Replaces the time, as given by `Date.now()`. `Infinity` cancels the task. */
  set(at: number): void {
    if (at < Infinity) {
      dueAt.set(this.#reference, at)
      runAt(at)
    } else if (dueAt.delete(this.#reference) && dueAt.size === 0) timer.stop()
  }
}

function runAt(time: number): void {
  timer.fireWithin(Math.min(Math.max(time - Date.now(), MIN_PAUSE_MS), MAX_PAUSE_MS))
}

function runDue(): void {
  const now = Date.now()
  const due: Deadline[] = []
  let next = Infinity
  for (const [reference, at] of dueAt) {
    if (at > now) next = Math.min(next, at)
    else {
      dueAt.delete(reference)
      const deadline = reference.deref()
      if (deadline) due.push(deadline)
    }
  }
  if (next < Infinity) runAt(next)
  for (const { task } of due) task()
}
