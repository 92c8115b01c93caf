import { afterTurn } from '../../util/after-turn.ts'
import { process } from './own-process.ts'

let tasks: (() => void)[] = []

/** Like `process.nextTick`, but all tasks share one tick and its async context. `task` must not throw. */
export function atEndOfTick(task: () => void): void {
  if (tasks.push(task) > 1) return
  process.nextTick(runTasks)
  // Jest's fake timers hold back ticks.
  afterTurn(runTasks)
}

function runTasks(): void {
  const due = tasks
  tasks = []
  for (const task of due) task()
}
