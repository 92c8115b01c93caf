/* Builds a bus that several processes share on any backend that can store an ordered log. */

export { createLogBus, LogBus } from './bus.ts'
export { BackendUnavailableError } from './errors.ts'
export type { LogBusOptions, LogDiagnostic } from './options.ts'
export type {
  InspectedLog,
  ListedState,
  LogBatch,
  LogBounds,
  LogEntry,
  LogErrorKind,
  LogFollower,
  LogPosition,
  LogState,
  SharedLog,
} from './shared-log.ts'
