import { isThenable } from './check.ts'
import { printUnhandled } from './print-unhandled.ts'

/** Calls a callback of the user. What it throws or rejects with goes to `onError`. Given the callback's name instead, prints it. */
export function callSafely(callback: () => unknown, onError: string | ((error: unknown) => void)): void {
  const fail = (error: unknown) =>
    typeof onError === 'string' ? printUnhandled(`${onError} failed`, error) : onError(error)
  try {
    const result = callback()
    if (isThenable(result)) result.then(undefined, fail)
  } catch (error) {
    fail(error)
  }
}
