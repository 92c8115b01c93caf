/*
 * `maxAgeMs` for all logs of a file, open or not.
 *
 * Each row of such a log has a time, and those times never decrease. The log's `due_at` is no later than the expiry of its oldest row,
 * and is NULL only while it has no events. So a publish writes it only for the first event, or after the clock was set back.
 *
 * A process can stop between storing an event and storing the state that has it. So expired events that a stored state lacks are
 * *held*: they stay in the file, marked, until that state is stored again. Only its projection reads them, and `due_at` ignores them.
 */

import { Deadline } from '../../util/deadline.ts'
import { createError } from '../../util/errors.ts'
import { printUnhandled, quoted } from '../../util/print-unhandled.ts'
import { after } from '../../util/timer.ts'
import type { DeferredWrites } from './deferred-writes.ts'
import { deleteExpired, dropFromMemory, lastIdOf, statesNeeding } from './delete-events.ts'
import { errorOf } from './errors.ts'
import type { OpenLog } from './open-log.ts'
import { idsOfRow } from './parse-events.ts'
import type { DueLog, Tables } from './tables.ts'

/** How long an open log may hold expired events before its owner is told. The projection may be about to be created. */
const HELD_WARNING_MS = 60_000

interface Expiry {
  readonly expiredId: number
  readonly deletedId: number
  readonly isEmpty: boolean
}

interface AgingFile {
  readonly name: string
  readonly tables: Tables
  readonly deferred: DeferredWrites
  readonly logs: ReadonlyMap<string, OpenLog>
  /** Throws if the file does not take them. */
  storeStates(log: OpenLog): void
}

export class AgeLimits {
  readonly #file: AgingFile
  readonly #tables: Tables
  readonly #deadline = new Deadline(() => this.#sweep())
  /** No event expires before this time. */
  #dueAt = -Infinity
  /** Logs whose projections have applied events since they were stored. */
  readonly #unsaved = new Set<OpenLog>()
  #isStopped = false

  constructor(file: AgingFile) {
    this.#file = file
    this.#tables = file.tables
  }

  /** Stores the limit of a log, or 0 for none. Events without a time count from now. Throws what the library throws. */
  setLimit(log: number, maxAgeMs: number): void {
    this.#tables.connection.transaction(() => {
      this.#tables.setMaxAge(log, maxAgeMs)
      if (maxAgeMs > 0) this.#tables.capTimes(log, Date.now())
    })
    this.#dueAt = -Infinity
    this.#setDeadline()
  }

  /** For the transaction that inserts a row older than `log.newestTime`. */
  schedule(log: OpenLog, time: number): void {
    this.#tables.capTimes(log.number, time)
    this.#dueAt = Math.min(this.#dueAt, time + log.maxAgeMs)
    this.#setDeadline()
  }

  /** Stores the states of a log within a second, so that few events are held if the process is killed. */
  saveSoon(log: OpenLog): void {
    if (log.maxAgeMs === 0 || log.states.size === 0 || this.#unsaved.has(log)) return
    this.#unsaved.add(log)
    this.#setDeadline()
  }

  /** Deletes the events that have expired. Never throws: a failure is printed, and retried every second. */
  expire(): void {
    if (this.#dueAt > Date.now()) return
    // The user may roll a transaction back.
    if (!this.#tables.connection.isBusy) this.#attempt(() => this.#expireDueLogs())
    this.#setDeadline()
  }

  /** Warns once if the log keeps holding events, as it does for a `storeAs` name that is no longer used. */
  watchHeld(log: OpenLog): void {
    if (log.firstId > log.expiredId) return
    log.cancelWarning ??= after(HELD_WARNING_MS, () => this.#attempt(() => this.#warnOfHeld(log)))
  }

  #warnOfHeld(log: OpenLog): void {
    const names = statesNeeding(this.#tables, log.number, log.expiredId, log.lastId).map(({ name }) => name)
    if (names.length === 0) {
      log.cancelWarning = undefined
      return
    }
    const message =
      `expired events stay in the file, because the stored state of ${names.slice(0, 10).map(quoted).join(', ')} lacks them. ` +
      'Create that projection, or delete its state with bus.trim(bus.earliestAvailableId - 1, { force: true })'
    const error = createError('projection_behind', message, { names })
    for (const member of [...log.members]) member.report({ type: 'callback_error', error })
  }

  stop(): void {
    this.#isStopped = true
    this.#setDeadline()
  }

  #sweep(): void {
    if (this.#isStopped) return
    if (!this.#tables.connection.isBusy) {
      const logs = [...this.#unsaved]
      this.#unsaved.clear()
      try {
        for (const log of logs) this.#file.storeStates(log)
      } catch {
        for (const log of logs) this.#unsaved.add(log)
      }
    }
    this.expire()
    this.#setDeadline()
  }

  #setDeadline(): void {
    if (this.#isStopped) this.#deadline.set(Infinity)
    else this.#deadline.set(this.#unsaved.size > 0 ? -Infinity : this.#dueAt)
  }

  #expireDueLogs(): void {
    this.#file.deferred.flush()
    const now = Date.now()
    // Before the transaction, since reading a state runs the user's code.
    const due = this.#tables.dueLogs(now).filter(({ key }) => {
      const log = this.#file.logs.get(key)
      return !log || this.#attempt(() => this.#file.storeStates(log))
    })
    const results: (Expiry & { key: string })[] = []
    if (due.length > 0) {
      this.#tables.connection.transaction(() => {
        for (const log of due) {
          try {
            results.push({ key: log.key, ...this.#expireLog(log, now) })
          } catch (error) {
            // One damaged log must not keep the events of all others.
            if (!(error instanceof SyntaxError)) throw error
            this.#print(error)
          }
        }
      })
    }
    for (const { key, expiredId, deletedId, isEmpty } of results) {
      const log = this.#file.logs.get(key)
      if (!log) continue
      if (isEmpty) log.newestTime = Infinity
      log.expiredId = Math.max(log.expiredId, expiredId)
      dropFromMemory(log, deletedId)
      this.watchHeld(log)
    }
    this.#dueAt = this.#tables.nextDue ?? Infinity
  }

  #expireLog({ log, max_age_ms }: DueLog, now: number): Expiry {
    const tables = this.#tables
    const lastId = lastIdOf(tables, log)
    const kept = tables.rowNewerThan(log, now - max_age_ms, lastId)
    const expiredId = kept ? idsOfRow(kept.json).firstId - 1 : lastId
    const deletedId = deleteExpired(tables, log, expiredId, lastId)
    if (deletedId < expiredId) tables.markExpired(log, expiredId, lastId)
    tables.setDue(log, kept && (kept.time as number) + max_age_ms)
    return { expiredId, deletedId, isEmpty: !kept }
  }

  #attempt(write: () => void): boolean {
    try {
      write()
      return true
    } catch (error) {
      this.#print(error)
      return false
    }
  }

  /** No bus may have the log open, so there is no `onDiagnostic` to tell. */
  #print(error: unknown): void {
    printUnhandled('expired events could not be deleted from SQLite', errorOf(error, this.#file.name))
  }
}
