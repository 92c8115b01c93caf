import { batched } from './batched.ts'

/**
 * Runs a task in the next microtask, together with all others that were queued by then. `task` must not throw.
 *
 * One event may wake a hundred streams: with a microtask each, writing to their sockets took a twentieth longer.
 */
export const runSoon: (task: () => void) => void = /* @__PURE__ */ batched(
  (callback) => queueMicrotask(callback),
  (task) => task(),
)
