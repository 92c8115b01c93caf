/* `ttlMs` for all logs of a file: deletes each log that has been closed for that long, by the age of the file. */

import { printUnhandled } from '../../util/print-unhandled.ts'
import { after } from '../../util/timer.ts'
import type { CrashDetection } from './crash-detection.ts'
import type { DeferredWrites } from './deferred-writes.ts'
import { errorOf } from './errors.ts'
import type { LastEvent } from './last-event.ts'
import type { OpenLog } from './open-log.ts'
import type { Tables } from './tables.ts'
import type { WriteQueue } from './write-queue.ts'

const RETRY_MS = 1000

interface ExpiringFile {
  readonly name: string
  readonly tables: Tables
  readonly deferred: DeferredWrites
  readonly queue: WriteQueue
  /** Undefined where the database is in memory. */
  readonly lastEvent: LastEvent | undefined
  readonly crashDetection: CrashDetection
}

export class LogExpiry {
  readonly #file: ExpiringFile
  #cancelTimer = () => {}

  constructor(file: ExpiringFile) {
    this.#file = file
  }

  /** The last bus of a log has closed. */
  start(log: OpenLog, ttlMs: number): void {
    const expiresAt = this.#age + ttlMs
    if (ttlMs > 0) this.#file.deferred.add(`close ${log.key}`, () => this.#expireLog(log, expiresAt))
  }

  dropExpired(): void {
    const { tables, deferred, queue, lastEvent } = this.#file
    // The user may roll the deletion back.
    if (tables.connection.isBusy) {
      this.#awaitExpiry(RETRY_MS)
      return
    }
    // Pending writes may reopen a log, and pending events must not outlive theirs.
    deferred.flush()
    const expired = tables.expiredLogs(this.#age).filter((log) => !queue.hasPending(log))
    if (expired.length > 0) {
      if (lastEvent && expired.includes(lastEvent.log)) {
        // The last event must not be looked for when it is gone.
        const { log, id } = tables.leaveTrace()
        lastEvent.note(log, id)
      }
      // The small file may still name an earlier event.
      lastEvent?.write()
      tables.deleteLogs(expired)
    }
    this.#awaitExpiry(queue.isFailing ? RETRY_MS : 1)
  }

  stop(): void {
    this.#cancelTimer()
  }

  get #age(): number {
    return this.#file.crashDetection.age
  }

  #expireLog(log: OpenLog, at: number): void {
    const { tables, crashDetection } = this.#file
    tables.connection.transaction(() => {
      tables.expireLog(log.number, at)
      // After a crash, another machine continues from the age that was written last.
      crashDetection.writeState()
    })
    this.#awaitExpiry()
  }

  /** Waits for the log that expires next. */
  #awaitExpiry(minDelayMs = 1): void {
    this.#dropExpiredIn(Math.max((this.#file.tables.nextExpiry ?? Infinity) - this.#age, minDelayMs))
  }

  #dropExpiredIn(ms: number): void {
    this.#cancelTimer()
    this.#cancelTimer = after(ms, () => {
      try {
        this.dropExpired()
      } catch (error) {
        printUnhandled('expired keys could not be deleted from SQLite', errorOf(error, this.#file.name))
        this.#dropExpiredIn(RETRY_MS)
      }
    })
  }
}
