/* The options of a bus on a shared log, checked, with every default filled in. */

import type { BackendDiagnostic, BackendDiagnosticCallback, Diagnostic } from '../core/diagnostics.ts'
import { checkStoredBusOptions, type EventBusOptions } from '../core/options.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'

/** Something that happened on a bus, or to its connection to the backend. */
export type LogDiagnostic = Diagnostic | BackendDiagnostic

export interface LogBusOptions extends Omit<EventBusOptions, 'epoch' | 'startAfterId' | 'onDiagnostic'> {
  /** See `EventBus`. Also called when the backend becomes unavailable or recovers. */
  onDiagnostic?: BackendDiagnosticCallback | undefined
  /** How long opening, `publish`, `end` and `catchUp` wait for the backend. Default: 10,000 ms; 0 and `Infinity`: forever. */
  timeoutMs?: number | undefined
  /**
   * Maximum size of one event, in UTF-8 bytes of JSON. Default: 16 MiB. A large event delays every bus that shares its
   * connection.
   */
  maxEventBytes?: number | undefined
  /**
   * Period of the safety check, a request that finds changes whose notification was lost. It runs only while the bus has a
   * subscriber or a projection. Default: 1,000 ms; at least 100. With `Infinity` there is none, and such a change is found with
   * the next event, resume or `catchUp`.
   */
  checkIntervalMs?: number | undefined
}

const LOG_RULES = {
  timeoutMs: { type: 'number', default: 10_000, min: 0 },
  maxEventBytes: { type: 'number', default: 16_777_216 },
  checkIntervalMs: { type: 'number', default: 1000, min: 100 },
} as const satisfies OptionRules<Omit<LogBusOptions, keyof EventBusOptions>>

export type CheckedLogOptions = ReturnType<typeof checkLogOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkLogOptions(options: LogBusOptions) {
  const { timeoutMs, maxEventBytes, checkIntervalMs } = readOptions(options, LOG_RULES)
  const { epoch, startAfterId, ...shared } = checkStoredBusOptions(options)
  return { ...shared, timeoutMs: timeoutMs || Infinity, maxEventBytes, checkIntervalMs }
}

/** Entries that the log keeps beyond the ring, for buses that lag. More than a batch, so that a bus can read back its own. */
const SPARE_ENTRIES = 1000

export function maxEntriesOf(ringSize: number): number {
  return ringSize + SPARE_ENTRIES
}
