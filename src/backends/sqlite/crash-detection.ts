/*
 * What one process records in a file for the next: whether its commits have waited for the disk, on which boot of the machine, and how old
 * the file was. The next process concludes from it whether events may be missing, and then starts new epochs.
 */

import { createError } from '../../util/errors.ts'
import type { Connection } from './connection.ts'
import type { DeferredWrites } from './deferred-writes.ts'
import { lastIdOf } from './delete-events.ts'
import { SqliteBusError, transactionError } from './errors.ts'
import type { LastEvent } from './last-event.ts'
import { bootId, isSameBoot, uptimeMs } from './machine.ts'
import { TABLES_VERSION, type Tables } from './tables.ts'

interface CheckedFile {
  readonly name: string
  readonly tables: Tables
  readonly deferred: DeferredWrites
  /** Undefined where the database is in memory. */
  readonly lastEvent: LastEvent | undefined
}

export class CrashDetection {
  readonly #name: string
  readonly #tables: Tables
  readonly #connection: Connection
  readonly #deferred: DeferredWrites
  readonly #lastEvent: LastEvent | undefined
  /** The age of the file when the machine was started; below 0 where the file is younger. */
  #ageAtBoot = 0
  #isSynced = false

  constructor({ name, tables, deferred, lastEvent }: CheckedFile) {
    this.#name = name
    this.#tables = tables
    this.#connection = tables.connection
    this.#deferred = deferred
    this.#lastEvent = lastEvent
  }

  /** The age of the file in milliseconds. No change of the clock moves it. */
  get age(): number {
    return this.#ageAtBoot + uptimeMs()
  }

  /** Takes the file over from the process that had it before. In a transaction of the user, it only reads for now. */
  begin(isBusy: boolean): void {
    const tables = this.#tables
    if (!tables.hasUtf8) {
      throw new SqliteBusError(
        'file_unavailable',
        `${this.#name} is encoded as UTF-16, but UTF-8 is required`,
      )
    }
    const { version } = tables
    if (version !== undefined && version > TABLES_VERSION) {
      throw new SqliteBusError(
        'file_too_new',
        `${this.#name} was written by a later version of resumable-bus`,
      )
    }
    const before = version === undefined ? undefined : tables.readFile()
    const boot = bootId()
    const isSame = before !== undefined && isSameBoot(before.boot ?? undefined, boot)
    const mayLackEvents = before && ((before.unsynced && !isSame) || !this.#hasLastEvent())
    if (isBusy && mayLackEvents) throw transactionError(this.#name)
    // SQLite may have put pages of several ages together.
    if (mayLackEvents && !tables.isSound)
      throw createError('file_damaged', 'the database pages are inconsistent', { type: SyntaxError })
    // The uptime of another boot says nothing about the file, which may have just been moved to this machine.
    // Some containers have their own uptime, which restarts while the machine keeps running. That must not reduce the file's age.
    const uptimeBefore = isSame ? Math.min(before.uptime_ms, uptimeMs()) : uptimeMs()
    this.#ageAtBoot = (before?.age_ms ?? 0) - uptimeBefore
    this.#deferred.runOrAdd('begin', () => {
      if (isBusy) this.#connection.lock()
      this.#connection.transaction(() => {
        tables.create()
        tables.addMissingTimes(Date.now())
        if (mayLackEvents) tables.renewEpochs()
        tables.expireOpenLogs(this.age)
        this.writeState(false)
      })
      if (mayLackEvents || !before) this.#lastEvent?.clear()
      // This commit has waited for the disk: events that are lost with the machine leave a trace.
      this.#connection.syncsCommits = false
    })
  }

  /** False where events are missing, or may be: without the file that names the last one, this is not known. */
  #hasLastEvent(): boolean {
    if (!this.#lastEvent) return true
    const { isNew, log, id } = this.#lastEvent
    if (isNew) return false
    // The note may be a little older than the last event, and its own may have left the ring already.
    return id === 0 || this.#tables.hasRowOf(log, id) || lastIdOf(this.#tables, log) >= id
  }

  /** From now on, each commit waits for the disk, and so does what was committed before. */
  syncCommits(): void {
    if (this.#isSynced) return
    this.#deferred.runOrAdd('sync', () => {
      this.#connection.syncsCommits = true
      this.writeState(true)
      this.#isSynced = true
    })
  }

  writeState(isSynced: boolean = this.#isSynced): void {
    this.#tables.writeFile({
      unsynced: isSynced ? 0 : 1,
      age_ms: this.age,
      boot: bootId() ?? null,
      uptime_ms: uptimeMs(),
    })
  }
}
