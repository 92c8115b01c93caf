/**
 * Returns a function that collects items, and passes each to `handle` in one callback of `schedule`. An item that is added during
 * that callback waits for the next one. `handle` must not throw.
 */
export function batched<T>(
  schedule: (callback: () => void) => void,
  handle: (item: T) => void,
): (item: T) => void {
  let queued: T[] = []

  function handleQueued(): void {
    const items = queued
    queued = []
    for (const item of items) handle(item)
  }

  return (item) => {
    if (queued.push(item) === 1) schedule(handleQueued)
  }
}
