import { printUnhandled, quoted } from './print-unhandled.ts'

/** Backends keep spare events and trim in steps, so a log with the default `ringSize` can have more than 8,000, but not this many. */
const MAX_DEFAULT_LENGTH = 12_000

let hasPrinted = false

/**
 * To be called when a writable bus without a `ringSize` has opened a log, with the log's bounds from before that. Not a diagnostic,
 * which could alert an operator for each room.
 */
export function noticeShrinkingLog(
  key: string,
  { firstId, lastId }: { readonly firstId: number; readonly lastId: number },
  { supportsReadOnly }: { readonly supportsReadOnly: boolean },
): void {
  const length = lastId + 1 - firstId
  if (hasPrinted || length <= MAX_DEFAULT_LENGTH) return
  hasPrinted = true
  printUnhandled(
    'a bus without a ringSize has opened a long log. Such a bus deletes all but about the newest 8000 events, for every process, ' +
      'no later than its first publish. Pass the same ringSize wherever the key is opened' +
      (supportsReadOnly ? ', or readOnly: true if you only read' : ''),
    undefined,
    `key ${quoted(key)}, ${length} events`,
  )
}
