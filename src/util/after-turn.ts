/*
 * Yields to the event loop without a timer or `setImmediate`, which test runners replace with fakes. A timer would also take up to a
 * second in a hidden page.
 */

import { after, now } from './timer.ts'

/** A callback can be dropped, as with the request that scheduled it on Cloudflare Workers. After this long, it is scheduled again. */
const LOST_MS = 1000

interface Scheduler {
  yield?(): Promise<void>
}

interface Runtime {
  readonly process?: { getBuiltinModule?(id: string): { readonly scheduler?: Scheduler } | undefined }
}

let waiting: Set<() => void> | undefined
let scheduledAt = 0
let scheduler: Scheduler | undefined

/** Runs a task in the next turn of the event loop, once however often it is passed until then. `task` must not throw. */
export function afterTurn(task: () => void): void {
  const isScheduled = waiting !== undefined && Math.abs(now() - scheduledAt) < LOST_MS
  waiting ??= new Set()
  waiting.add(task)
  if (!isScheduled) schedule()
}

function schedule(): void {
  scheduledAt = now()
  scheduler ??= findNodeScheduler() ?? {}
  if (scheduler.yield) void scheduler.yield().then(runWaiting)
  else if (typeof MessageChannel === 'function') {
    const { port1, port2 } = new MessageChannel()
    port1.onmessage = () => {
      // An open port would keep the process alive.
      port1.close()
      runWaiting()
    }
    port2.postMessage(undefined)
  } else {
    // The timer may be a fake that never fires, so the next task does not rely on it.
    scheduledAt = -Infinity
    after(0, runWaiting, 'awaited')
  }
}

/** Much cheaper than a channel, and also there under jsdom, which has no channels. */
function findNodeScheduler(): Scheduler | undefined {
  const runtime = globalThis as Runtime
  try {
    return runtime.process?.getBuiltinModule?.('timers/promises')?.scheduler
  } catch {
    // Edge runtimes have a `process` whose methods throw.
    return undefined
  }
}

function runWaiting(): void {
  const tasks = waiting ?? []
  waiting = undefined
  for (const task of tasks) task()
}
