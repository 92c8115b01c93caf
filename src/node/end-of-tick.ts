import process from 'node:process'

let queued: (() => void)[] = []

/** Like `process.nextTick`, but all tasks share one tick. `task` must not throw. */
export function atEndOfTick(task: () => void): void {
  if (queued.push(task) === 1) process.nextTick(runQueued)
}

function runQueued(): void {
  const tasks = queued
  queued = []
  for (const task of tasks) task()
}
