import { after } from './timer.ts'

let waiting: (() => void)[] = []

/**
 * Runs a task after timers and sockets have had a turn, together with all others that wait for that. `task` must not throw.
 *
 * Not by a timer where there are channels: a timer takes a millisecond at the least, and up to a second in a page that is not
 * visible.
 */
export function afterTurn(task: () => void): void {
  if (waiting.push(task) > 1) return
  if (typeof MessageChannel === 'undefined') {
    after(0, runWaiting, 'awaited')
    return
  }
  const { port1, port2 } = new MessageChannel()
  port1.onmessage = () => {
    // An open port would keep the process alive.
    port1.close()
    runWaiting()
  }
  port2.postMessage(undefined)
}

function runWaiting(): void {
  const tasks = waiting
  waiting = []
  for (const task of tasks) task()
}
