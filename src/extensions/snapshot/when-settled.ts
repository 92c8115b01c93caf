import { captureContext } from '../../util/async-context.ts'
import { callSafely } from '../../util/call-safely.ts'
import { createError } from '../../util/errors.ts'
import { onSettled } from '../../util/on-settled.ts'
import { after } from '../../util/timer.ts'

/**
 * How long a user's function may take. One that waits for a lost connection may never return, and would leave its clients
 * without a state and without an error.
 */
const TIMEOUT_MS = 60_000

/**
 * Like `onSettled`, for the promise of a user's function: `onError` is also called after a timeout, and with what `onValue`
 * throws. Both run in the caller's async context. The returned function cancels them.
 */
export function whenSettled<T>(
  promise: Promise<T>,
  onValue: (value: T) => void,
  onError: (error: unknown) => void,
): () => void {
  const context = captureContext()
  let isCanceled = false
  const cancel = () => {
    isCanceled = true
    stopTimer()
    stopWaiting()
  }
  const fail = (error: unknown) => {
    if (isCanceled) return
    cancel()
    context(onError, error)
  }
  const succeed = (value: T) => {
    stopTimer()
    callSafely(() => context(onValue, value), fail)
  }
  const stopTimer = after(TIMEOUT_MS, () => fail(timedOut()))
  const stopWaiting = onSettled(promise, succeed, fail)
  return cancel
}

function timedOut(): Error {
  const message = `snapshot, load or save timed out after ${TIMEOUT_MS / 1000} seconds`
  return createError('snapshot_timed_out', message)
}
