/* Deadlines for thousands of objects, on one timer. It keeps neither the process nor those objects alive. */

import { after } from './timer.ts'

/** Each run visits every deadline, so runs are at least this far apart. */
const MIN_PAUSE_MS = 1000
/** Timers stand still while a machine sleeps, and the wall clock does not. */
const MAX_PAUSE_MS = 60_000

type Reference = Pick<WeakRef<Deadline>, 'deref'>

const dueAt = /* @__PURE__ */ new Map<Reference, number>()
let timer: { readonly at: number; readonly startedBy: unknown; cancel(): void } | undefined

/** Runs a task up to a second after a time of the wall clock, unless its owner was garbage collected. The task must not throw. */
export class Deadline {
  readonly task: () => void
  readonly #reference: Reference = typeof WeakRef === 'function' ? new WeakRef(this) : { deref: () => this }

  constructor(task: () => void) {
    this.task = task
  }

  /** Replaces the time, as given by `Date.now()`. `Infinity` cancels the task. */
  set(at: number): void {
    if (at < Infinity) {
      dueAt.set(this.#reference, at)
      runAt(at)
    } else if (dueAt.delete(this.#reference) && dueAt.size === 0) stopTimer()
  }
}

function runAt(time: number): void {
  const now = Date.now()
  const at = Math.min(Math.max(time, now + MIN_PAUSE_MS), now + MAX_PAUSE_MS)
  // A timer is lost with the request that started it on Cloudflare Workers, and with the fake clock of a test.
  const isLost = timer?.startedBy !== setTimeout || timer.at < now - MAX_PAUSE_MS
  if (timer && !isLost && timer.at <= at) return
  stopTimer()
  timer = { at, startedBy: setTimeout, cancel: after(at - now, runDue) }
}

function stopTimer(): void {
  timer?.cancel()
  timer = undefined
}

function runDue(): void {
  timer = undefined
  const now = Date.now()
  const due: Deadline[] = []
  let next = Infinity
  for (const [reference, at] of dueAt) {
    const deadline = reference.deref()
    if (deadline && at > now) next = Math.min(next, at)
    else {
      dueAt.delete(reference)
      if (deadline) due.push(deadline)
    }
  }
  if (next < Infinity) runAt(next)
  for (const { task } of due) task()
}
