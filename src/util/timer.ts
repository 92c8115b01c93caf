/** The longest delay of `setTimeout`. A longer one fires after a millisecond. */
const MAX_TIMER_MS = 2 ** 31 - 1

/** Milliseconds on the monotonic clock that timers follow. */
export const now = (): number => (hasNodeMockTimers() ? Date.now() : performance.now())

/** The mock timers of `node:test` advance its `Date`, but not `performance`. A test may also mock `Date` alone. */
export function hasNodeMockTimers(): boolean {
  return (Date as { isMock?: boolean }).isMock === true && isNodeMock(setTimeout)
}

function isNodeMock(schedule: typeof setTimeout): boolean {
  return schedule.name === 'bound #createTimer'
}

/**
 * Calls back after any number of milliseconds; `Infinity` is never. The returned function cancels it.
 *
 * The timer does not keep a process alive, unless it is `awaited`: while somebody waits for what it brings, the process must
 * not end.
 */
export function after(ms: number, callback: () => void, awaited?: 'awaited'): () => void {
  if (ms === Infinity) return () => {}
  if (ms > MAX_TIMER_MS) {
    let cancel = after(MAX_TIMER_MS, () => (cancel = after(ms - MAX_TIMER_MS, callback, awaited)), awaited)
    return () => cancel()
  }
  if (isNodeMock(setTimeout)) return afterMocked(ms, callback)
  const timer = setTimeout(callback, ms) as ReturnType<typeof setTimeout> & {
    ref?: () => void
    unref?: () => void
  }
  if (!awaited) timer.unref?.()
  // A test may have switched between real and fake timers by then.
  const clear = clearTimeout
  return () => {
    // For a timer that is not referenced, Node keeps an empty list until the delay has passed, one for each distinct delay.
    timer.ref?.()
    clear(timer)
  }
}

/** After `mock.timers.reset()`, canceling a timer would corrupt the queue of `node:test`, which the next test uses again. */
function afterMocked(ms: number, callback: () => void): () => void {
  let isCanceled = false
  const timer = setTimeout(() => isCanceled || callback(), ms)
  // The next test gets the same mock of `clearTimeout`, but a new one of `Date`.
  const mocks = { clearTimeout, Date }
  return () => {
    if (!isCanceled && mocks.clearTimeout === clearTimeout && mocks.Date === Date) clearTimeout(timer)
    isCanceled = true
  }
}

/** Resolves after `ms` milliseconds. The process does not end before. */
export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => after(ms, resolve, 'awaited'))
}

/** Like `sleep`, for background work: the process may end before. */
export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => after(Math.ceil(ms), resolve))
}

/** Resolves with true when the promise resolves, or with false after `ms` milliseconds. Rejects if the promise does. */
export async function settlesWithin(ms: number, promise: Promise<unknown>): Promise<boolean> {
  let cancel = () => {}
  const timeout = new Promise<boolean>((resolve) => {
    cancel = after(ms, () => resolve(false), 'awaited')
  })
  return Promise.race([promise.then(() => true), timeout]).finally(cancel)
}
