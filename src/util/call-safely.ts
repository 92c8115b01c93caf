import { isThenable } from './check.ts'

/** Calls a callback of the user. What it throws or rejects with goes to `onError`, and is ignored by default. */
export function callSafely(callback: () => unknown, onError: (error: unknown) => void = () => {}): void {
  try {
    const result = callback()
    if (isThenable(result)) result.then(undefined, onError)
  } catch (error) {
    onError(error)
  }
}
