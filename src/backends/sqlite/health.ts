/* Whether a file can be read and written. Each affected bus is told once when an outage begins, and once when it ends. */

import { joinProbeGroup, type Membership } from '../../util/probe-group.ts'
import { after } from '../../util/timer.ts'
import { errorOf, isTooLarge } from './errors.ts'
import type { LogMember, OpenLog } from './open-log.ts'
import type { Tables } from './tables.ts'

/** A smaller row could fit into a page that has space left, in a file that cannot grow. */
const MIN_PROBE_LENGTH = 16_384
const MAX_PROBE_LENGTH = 2 ** 20

/** Events that wait in the queue, a write that was refused, or a log that cannot be read. */
type Cause = 'queue' | 'write' | OpenLog

interface Fault {
  /** Throws while the fault lasts. */
  probe?: () => void
  /** Those whose buses have yet to be told. */
  readonly logs: Set<OpenLog>
  probing?: Membership
  cancelFirstProbe?: () => void
}

export class Health {
  readonly #tables: Tables
  readonly #fileName: string
  readonly #faults = new Map<Cause, Fault>()
  readonly #told = new Map<LogMember, OpenLog>()

  constructor(tables: Tables, fileName: string) {
    this.#tables = tables
    this.#fileName = fileName
  }

  get isAvailable(): boolean {
    return this.#faults.size === 0
  }

  /** A failed write affects every log of the file, and a failed read only its own. */
  isAvailableTo(log: OpenLog): boolean {
    return !this.#faults.has('queue') && !this.#faults.has('write') && !this.#faults.has(log)
  }

  /** The queue does its own retries. */
  queueFailed(logs: readonly OpenLog[], error: unknown): void {
    this.#faults.set('queue', { logs: new Set() })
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
    if (!this.#forget(cause)) return
    for (const member of [...(typeof cause === 'string' ? this.#told.keys() : cause.members)]) {
      const log = this.#told.get(member)
      if (!log || !this.isAvailableTo(log)) continue
      this.#told.delete(member)
      member.report({ type: 'backend_available' })
    }
  }

  /** A bus has closed. */
  leave(log: OpenLog, member: LogMember): void {
    this.#told.delete(member)
    if (log.members.size === 0) this.recover(log)
  }

  clear(): void {
    for (const cause of this.#faults.keys()) this.#forget(cause)
    this.#told.clear()
  }

  /** Returns whether there was such a fault. */
  #forget(cause: Cause): boolean {
    const fault = this.#faults.get(cause)
    fault?.cancelFirstProbe?.()
    fault?.probing?.leave()
    return this.#faults.delete(cause)
  }

  /** The failed operation reports its own error. An outage is announced only when a probe confirms it. */
  #watch(cause: Cause, logs: Iterable<OpenLog>, probe: () => void): void {
    const fault: Fault = this.#faults.get(cause) ?? { logs: new Set() }
    fault.probe = probe
    for (const log of logs) fault.logs.add(log)
    this.#faults.set(cause, fault)
    const isReady = (): boolean => !this.#tables.connection.isBusy
    fault.cancelFirstProbe ??= after(0, () => {
      const member = { isReady, probe: () => this.#probe(cause, fault) }
      fault.probing = joinProbeGroup(this, cause === 'write' ? 'write' : 'read', member)
      if (isReady()) member.probe().catch(() => {})
    })
  }

  async #probe(cause: Cause, { probe, logs }: Fault): Promise<void> {
    try {
      probe?.()
    } catch (error) {
      const untold = [...logs]
      logs.clear()
      this.#tell(untold, error)
      throw error
    }
    this.recover(cause)
  }

  #tell(logs: readonly OpenLog[], cause: unknown): void {
    const error = errorOf(cause, this.#fileName)
    for (const log of logs) {
      for (const member of [...log.members]) {
        if (this.#told.has(member) || this.isAvailableTo(log)) continue
        this.#told.set(member, log)
        member.report({ type: 'backend_unavailable', error })
      }
    }
  }
}
