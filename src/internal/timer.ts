/** The longest delay of `setTimeout`. A longer one fires after a millisecond. */
const MAX_TIMER_MS = 2 ** 31 - 1

/** Milliseconds on a clock that never runs backwards. */
export const now = () => performance.now()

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
  const timer = setTimeout(callback, ms) as ReturnType<typeof setTimeout> & { unref?: () => void }
  if (!awaited) timer.unref?.()
  return () => clearTimeout(timer)
}

/** Resolves after `ms` milliseconds. The process does not end before. */
export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => after(ms, resolve, 'awaited'))
}
