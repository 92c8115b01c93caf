import { createError } from '../../../util/errors.ts'
import { quoted } from '../../../util/print-unhandled.ts'
import { isGap, type Task } from './ledger.ts'

export function hung(name: string, task: Task, runningMs: number): Error {
  const call = isGap(task) ? 'onGap' : `the call for event ${task.id}`
  const message =
    `${call} of the handler ${quoted(name)} has been running for ${Math.round(runningMs / 1000)} s. ` +
    'No replica retries it until it settles, so give it a timeout'
  return createError('hung', message)
}

/** For a replica that goes on without a pattern that was added after its start, as in a rollback. */
export function patternAbandoned(name: string, pattern: string, id: number): Error {
  const message =
    `no replica of the handler ${quoted(name)} runs the pattern ${pattern} any more. ` +
    `From event ${id} on, events that match only that pattern are skipped`
  return createError('event_skipped', message)
}

/** For a replica that was silent for so long that another has gone on without its pattern. */
export function patternRemoved(name: string, pattern: string, id: number): Error {
  const message =
    `another replica of the handler ${quoted(name)} went on without the pattern ${pattern}, since this one did not respond. ` +
    `Up to event ${id}, it has skipped events that match only that pattern`
  return createError('event_skipped', message)
}
