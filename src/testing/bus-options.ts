import type { EventBusOptions } from '../core/api/options.ts'
import type { Trial } from './property.ts'

/** The bus reports these as callback errors, but a correct subject can cause them. */
const HARMLESS_CODES = ['snapshot_too_old', 'state_not_json']

/** Options for the bus behind an endpoint. An error in a filter, reducer or snapshot function fails the trial. */
export function busOptionsFor(trial: Trial): EventBusOptions {
  return {
    epoch: 'test',
    // With a byte limit, routes may set `maxQueuedBytes`, and `publish` refuses what JSON cannot carry.
    maxRingBytes: Number.MAX_SAFE_INTEGER,
    onDiagnostic(diagnostic) {
      if (diagnostic.type === 'callback_error') failUnlessHarmless(trial, diagnostic.error)
    },
  }
}

export function failUnlessHarmless(trial: Trial, error: unknown): void {
  const code = (error as { code?: unknown } | undefined)?.code
  if (!HARMLESS_CODES.includes(`${code}`)) trial.fail(error)
}
