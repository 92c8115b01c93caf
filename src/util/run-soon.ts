/** Runs a task in a microtask. `task` must not throw. Not `queueMicrotask`, which fake timers replace. */
export function runSoon(task: () => void): void {
  void Promise.resolve().then(task)
}
