/* Whether a file can be read and written. Each affected bus is told once when an outage begins, and once when it ends. */

import { after } from '../../util/timer.ts'
import { errorOf, isTooLarge } from './errors.ts'
import type { LogReader, OpenLog } from './open-log.ts'
import type { Tables } from './tables.ts'

const PROBE_EVERY_MS = 1000
/** A smaller row could fit into a page that has space left, in a file that cannot grow. */
const MIN_PROBE_LENGTH = 16_384
const MAX_PROBE_LENGTH = 2 ** 20

/** Events that wait in the queue, a write that was refused, or a log that cannot be read. */
type Cause = 'queue' | 'write' | OpenLog

interface Fault {
  /** Throws while the fault lasts. */
  readonly probe: (() => void) | undefined
  readonly logs: Set<OpenLog>
}

export class Health {
  readonly #tables: Tables
  readonly #fileName: string
  readonly #faults = new Map<Cause, Fault>()
  readonly #told = new Set<LogReader>()
  #cancelProbe: (() => void) | undefined

  constructor(tables: Tables, fileName: string) {
    this.#tables = tables
    this.#fileName = fileName
  }

  get isAvailable(): boolean {
    return this.#faults.size === 0
  }

  /** The queue does its own retries. */
  queueFailed(logs: readonly OpenLog[], error: unknown): void {
    this.#faults.set('queue', { probe: undefined, logs: new Set() })
    this.#tell(logs, error)
  }

  /** A write of about `length` characters has failed. */
  writeFailed(logs: Iterable<OpenLog>, error: unknown, length = 0): void {
    if (isTooLarge(error)) return
    const probeLength = Math.min(Math.max(length, MIN_PROBE_LENGTH), MAX_PROBE_LENGTH)
    this.#watch('write', logs, () => this.#tables.probe(probeLength))
  }

  readFailed(log: OpenLog, read: () => void): void {
    this.#watch(log, [log], read)
  }

  recover(cause: Cause): void {
    if (!this.#faults.delete(cause) || !this.isAvailable) return
    const told = [...this.#told]
    this.clear()
    for (const reader of told) reader.report({ type: 'backend_available' })
  }

  /** A bus has closed. */
  leave(log: OpenLog, reader: LogReader): void {
    this.#told.delete(reader)
    if (log.readers.size === 0) this.recover(log)
  }

  clear(): void {
    this.#faults.clear()
    this.#told.clear()
    this.#cancelProbe?.()
    this.#cancelProbe = undefined
  }

  /** The failed operation reports its own error. An outage is announced only when a probe confirms it. */
  #watch(cause: Cause, logs: Iterable<OpenLog>, probe: () => void): void {
    const fault = { probe, logs: this.#faults.get(cause)?.logs ?? new Set() }
    for (const log of logs) fault.logs.add(log)
    this.#faults.set(cause, fault)
    this.#cancelProbe ??= after(0, () => this.#probe())
  }

  #probe(): void {
    this.#cancelProbe = after(PROBE_EVERY_MS, () => this.#probe())
    for (const [cause, { probe, logs }] of [...this.#faults]) {
      // A handler of an earlier diagnostic may have closed the file.
      if (!probe || !this.#faults.has(cause) || this.#tables.connection.isBusy) continue
      try {
        probe()
        this.recover(cause)
      } catch (error) {
        const untold = [...logs]
        logs.clear()
        this.#tell(untold, error)
      }
    }
  }

  #tell(logs: readonly OpenLog[], cause: unknown): void {
    const error = errorOf(cause, this.#fileName)
    for (const reader of logs.flatMap(({ readers }) => [...readers])) {
      if (this.#told.has(reader) || this.isAvailable) continue
      this.#told.add(reader)
      reader.report({ type: 'backend_unavailable', error })
    }
  }
}
