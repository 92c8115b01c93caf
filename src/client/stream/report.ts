/* Where a client's errors go when no caller receives them. */

import { callSafely } from '../../util/call-safely.ts'
import { printUnhandled } from '../../util/print-unhandled.ts'

/** Error trackers see what a page reports as uncaught. On a server, that could end the process, so this returns false there. */
export function reportInPage(error: unknown): boolean {
  if (!globalThis.document || typeof reportError !== 'function') return false
  reportError(error)
  return true
}

/** Reports an error as uncaught in a page, and prints it elsewhere. */
export function reportUncaught(what: string, error: unknown): void {
  if (!reportInPage(error)) printUnhandled(what, error)
}

/** Tells `onError` of a message that was skipped. */
export function reportSkipped<Rest extends unknown[]>(
  onError: ((error: Error, ...rest: Rest) => void) | undefined,
  error: Error & { readonly code?: string },
  ...rest: Rest
): void {
  if (onError) callSafely(() => onError(error, ...rest), 'onError')
  // Not the error itself: `JSON.parse` quotes the data.
  else printUnhandled(`a message was skipped (${error.code ?? error.name}), and the client has no onError`)
}
