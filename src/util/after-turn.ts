/*
 * Yields to the event loop without a timer or `setImmediate`, which test runners replace with fakes. A timer would also take up to a
 * second in a hidden page.
 */

import { builtinModule } from './builtin-module.ts'
import { after } from './timer.ts'

interface Scheduler {
  yield?(): Promise<void>
}

let waiting: Set<() => void> | undefined
let isScheduled = false
let scheduler: Scheduler | undefined
/** Kept, since each read of `navigator` creates an error in the extension host of VS Code. */
let keepsTurns: boolean | undefined

/** Runs a task in the next turn of the event loop, once however often it is passed until then. `task` must not throw. */
export function afterTurn(task: () => void): void {
  waiting ??= new Set()
  waiting.add(task)
  if (!isScheduled) schedule()
}

/** Cloudflare Workers drop the callbacks of a request with its response. The user agent is their documented means of detection. */
export function dropsTurns(): boolean {
  return globalThis.navigator?.userAgent === 'Cloudflare-Workers'
}

function schedule(): void {
  // Much cheaper than a channel, and also there under jsdom, which has no channels.
  scheduler ??= builtinModule<{ scheduler?: Scheduler }>('timers/promises')?.scheduler ?? {}
  keepsTurns ??= !dropsTurns()
  // Otherwise each task starts its own timer, since that of an earlier one may never fire.
  isScheduled = (scheduler.yield !== undefined || typeof MessageChannel === 'function') && keepsTurns
  if (!isScheduled) after(0, runWaiting, 'awaited')
  else if (scheduler.yield) void scheduler.yield().then(runWaiting)
  else {
    const { port1, port2 } = new MessageChannel()
    port1.onmessage = () => {
      // An open port would keep the process alive.
      port1.close()
      runWaiting()
    }
    port2.postMessage(undefined)
  }
}

function runWaiting(): void {
  const tasks = waiting ?? []
  waiting = undefined
  isScheduled = false
  for (const task of tasks) task()
}
