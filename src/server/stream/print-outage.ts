import { hasCode } from '../../util/errors.ts'
import { printUnhandled } from '../../util/print-unhandled.ts'

/**
 * Prints an error that would otherwise be discarded, if it is an outage of a backend. A bus that fails to open has no diagnostics, and
 * with default timeouts it fails just after the client has stopped waiting.
 */
export function printIfOutage(error: unknown): void {
  if (hasCode(error, 'backend_unavailable'))
    printUnhandled('a request failed because a backend is unavailable', error)
}
