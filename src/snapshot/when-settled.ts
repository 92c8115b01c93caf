import { createError } from '../util/errors.ts'
import { after } from '../util/timer.ts'

/**
 * How long a user's function may take. One that waits for a lost connection may never return, and would leave its clients
 * without a state and without an error.
 */
const TIMEOUT_MS = 60_000

/**
 * Calls back when the promise of a user's function settles, or has taken too long: with `onError` also for what `onValue`
 * throws. The returned function withdraws that: a promise that never settles then holds nothing.
 */
export function whenSettled<T>(
  promise: Promise<T>,
  onValue: (value: T) => void,
  onError: (error: unknown) => void,
): () => void {
  type Callbacks = { readonly onValue: typeof onValue; readonly onError: typeof onError }
  let callbacks: Callbacks | undefined = { onValue, onError }
  const withdraw = () => {
    callbacks = undefined
    stopTimer()
  }
  const stopTimer = after(TIMEOUT_MS, () => {
    const late = callbacks
    withdraw()
    late?.onError(timedOut())
  })
  promise
    .finally(stopTimer)
    .then((value) => callbacks?.onValue(value))
    .catch((error) => callbacks?.onError(error))
  return withdraw
}

function timedOut(): Error {
  const message = `snapshot, load or save timed out after ${TIMEOUT_MS / 1000} seconds`
  return createError('snapshot_timed_out', message)
}
