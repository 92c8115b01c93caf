import { onAbort } from '../../../util/on-abort.ts'
import { after, hasNodeMockTimers, now } from '../../../util/timer.ts'
import type { MovedAt } from './request-line.ts'

/** Twice this is long enough to reconnect to a distant server. */
const MAX_HALF_MS = 1000

/**
 * Like `after`, for the time that a backend has to respond. A timer that fires late has waited for a blocked event loop, which has kept
 * requests from being sent and responses from being read. It then waits once more, for twice as long as it was late.
 */
export function afterTimeout(ms: number, onTimeout: () => void, awaited?: 'awaited'): () => void {
  const dueAt = performance.now() + ms
  const dueDate = Date.now() + ms
  const onTimer = (): void => {
    // A fake clock fires on time by one of the two, and must reach the timeout in one step.
    const lateMs = Math.floor(Math.min(performance.now() - dueAt, Date.now() - dueDate))
    const halfMs = Math.min(lateMs, MAX_HALF_MS)
    if (lateMs <= 0 || hasNodeMockTimers()) onTimeout()
    // In two halves, so that the next blocking call cannot use up both.
    else cancel = after(halfMs, () => (cancel = after(halfMs, onTimeout, awaited)), awaited)
  }
  let cancel = after(ms, onTimer, awaited)
  return () => cancel()
}

/** Extra time for a request that waits behind others. */
export interface Extension {
  /** The timeout counts from here, if that is later than its start. */
  readonly movedAt?: MovedAt
  /** Ends the extra time, but does not shorten the timeout itself. */
  readonly signal?: AbortSignal
}

/** Like `afterTimeout`, with an extension. */
export function afterStall(
  ms: number,
  { movedAt, signal }: Extension,
  onStall: () => void,
  awaited?: 'awaited',
): () => void {
  let forgetSignal: (() => void) | undefined
  const cancel = (): void => {
    cancelTimer()
    forgetSignal?.()
  }
  const check = (): void => {
    cancel()
    const leftMs = movedAt && !signal?.aborted ? movedAt() + ms - now() : 0
    if (leftMs > 0) {
      cancelTimer = afterTimeout(Math.ceil(leftMs), check, awaited)
      forgetSignal = onAbort(signal, check)
    } else onStall()
  }
  let cancelTimer = afterTimeout(ms, check, awaited)
  return cancel
}

/** Resolves with true when the promise settles, or with false at the timeout. */
export function settlesInTime(ms: number, promise: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    const cancel = afterTimeout(ms, () => resolve(false))
    const onSettled = (): void => {
      cancel()
      resolve(true)
    }
    promise.then(onSettled, onSettled)
  })
}
