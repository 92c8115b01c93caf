let queued: (() => void)[] = []

/**
 * Runs a task in the next microtask, together with all others that were queued by then. `task` must not throw.
 *
 * One event may wake a hundred streams: with a microtask each, writing to their sockets took a twentieth longer.
 */
export function runSoon(task: () => void): void {
  if (queued.push(task) === 1) queueMicrotask(runQueued)
}

function runQueued(): void {
  const tasks = queued
  queued = []
  for (const task of tasks) task()
}
