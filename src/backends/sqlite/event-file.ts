/*
 * A file of events, which all buses of this process share: one connection, and one log for each key. The first bus opens it,
 * and the last one closes it.
 */

import type { BusEvent } from '../../core/event.ts'
import type { StoredState } from '../../extensions/snapshot/state-keeper.ts'
import { createError } from '../../util/errors.ts'
import { runSoon } from '../../util/run-soon.ts'
import { after } from '../../util/timer.ts'
import { AgeLimits } from './age-limits.ts'
import { Connection } from './connection.ts'
import { fileId, openFile, pathOf, type SqliteDatabase } from './database.ts'
import { lastIdOf, olderCopy, trimLog } from './delete-events.ts'
import { errorOf, SqliteBusError, transactionError } from './errors.ts'
import { LastEvent } from './last-event.ts'
import { bootId, isSameBoot, uptimeMs } from './machine.ts'
import type { KeptState, LogReader, OpenLog } from './open-log.ts'
import { parseEvents } from './parse-events.ts'
import { EXPIRED_TIME, TABLES_VERSION, Tables, UNSAVED_ID } from './tables.ts'
import { WriteQueue } from './write-queue.ts'

const CLOSE_RETRY_MS = 1000

export type Durability = 'process' | 'machine'

/** The option `file` or `database`: a path, or an open database. */
type FileSource = string | SqliteDatabase

/** Names a file that is open, by what the system calls it. One in memory has its source as its name. */
type FileId = FileSource

/**
 * The open files of this process, also those that another copy of the package has opened: a bundler may make several, and
 * `import` and `require` do. The number is raised when a copy could no longer use the files of another one.
 */
const OPEN_FILES = Symbol.for('resumable-bus/sqlite/1')

function openFiles(): Map<FileId, EventFile> {
  const shared = globalThis as { [OPEN_FILES]?: Map<FileId, EventFile> }
  shared[OPEN_FILES] ??= new Map()
  return shared[OPEN_FILES]
}

/** Its public members are what another copy of the package can use. */
export class EventFile {
  /** The name of the file in error messages. */
  readonly name: string
  readonly queue: WriteQueue
  /** Undefined where the database is in memory. */
  readonly path: string | undefined
  readonly #id: FileId
  /** Opened here, and not by the user. */
  readonly #isOwn: boolean
  readonly #database: SqliteDatabase
  readonly #connection: Connection
  readonly #tables: Tables
  /** Undefined where the database is in memory. */
  readonly #lastEvent: LastEvent | undefined
  readonly #ages: AgeLimits
  readonly #logs = new Map<string, OpenLog>()
  /** The age of the file when the machine was started; below 0 where the file is younger. */
  #ageAtBoot = 0
  #isSynced = false
  #cancelCloseRetry = () => {}
  #cancelExpiry = () => {}
  /** Set while the file has no bus, but the user's transaction or iterator keeps it from closing. */
  retryClose: (() => void) | undefined

  /** Throws `SqliteBusError`, and then holds nothing. */
  static open(source: FileSource, durability: Durability): EventFile {
    for (const file of openFiles().values()) file.retryClose?.()
    const file = EventFile.#opened(source) ?? new EventFile(source)
    if (durability === 'machine') file.syncCommits()
    return file
  }

  /**
   * The file, where this process has it open. Looked for before a second connection is made: the locks of a file keep other
   * processes out, but not another SQLite library of this one.
   */
  static #opened(source: FileSource): EventFile | undefined {
    const file = openFiles().get(idOf(source))
    if (file && !file.isOpenedAs(source)) {
      throw new SqliteBusError(
        'file_in_use',
        `${nameOf(source)} is already open in this process. Pass the same file or database option to all its buses`,
      )
    }
    return file
  }

  private constructor(source: FileSource) {
    this.name = nameOf(source)
    this.#isOwn = typeof source === 'string'
    this.#database = typeof source === 'string' ? openDatabase(source) : source
    this.#connection = new Connection(this.#database, !this.#isOwn)
    this.#tables = new Tables(this.#connection)
    if (this.#connection.isBusy) throw transactionError(this.name)
    let lastEvent: LastEvent | undefined
    try {
      this.path = pathOf(this.#database)
      this.#checkPath()
      this.#connection.lock()
      if (this.path) lastEvent = new LastEvent(`${this.path}-last`)
      this.#lastEvent = lastEvent
      this.#begin()
      // The file is there now.
      this.#id = idOf(source)
    } catch (error) {
      lastEvent?.close()
      this.#connection.release()
      this.#closeDatabase()
      throw errorOf(error, this.name)
    }
    this.#ages = new AgeLimits({
      name: this.name,
      tables: this.#tables,
      logs: this.#logs,
      storeStates: (log) => this.queue.storeStates(log),
    })
    this.queue = new WriteQueue(this.#tables, this.#lastEvent, this.#ages, this.name)
    openFiles().set(this.#id, this)
  }

  /** Two files that had one path after the other would share `-wal`, and each would delete that of the other one. */
  #checkPath(): void {
    if (!this.path || ![...openFiles().values()].some(({ path }) => path === this.path)) return
    throw new SqliteBusError(
      'file_in_use',
      `${this.name} was moved or deleted while this process had it open. Close all its buses first`,
    )
  }

  isOpenedAs(source: FileSource): boolean {
    return typeof source === 'string' ? this.#isOwn : this.#database === source
  }

  /**
   * Opens the log of a key, and reads its last events, at least those that were in the ring. Whoever opens it adds a reader, and
   * closes it with that. `maxAgeMs` is that reader's limit, or 0. Throws `SqliteBusError`, and then holds nothing.
   *
   * `times` is missing if an older copy of the package opened the file.
   */
  openLog(
    key: string,
    ttlMs: number,
    maxAgeMs = 0,
  ): { log: OpenLog; events: BusEvent[]; times?: (number | undefined)[] } {
    try {
      this.queue.storeAll()
      this.#dropExpired()
      this.#ages.expire()
      const { log: number, epoch, has_ended, max_age_ms } = this.#tables.openLog(key, ttlMs)
      const limit = lowestLimit(maxAgeMs, this.#logs.get(key)?.readers)
      if (limit !== max_age_ms) this.#setLimit(key, number, limit)
      const { events, times, lastId } = parseEvents(this.#tables.eventsOf(number), epoch)
      const firstId = lastId + 1 - events.length
      const heldCount = times.lastIndexOf(EXPIRED_TIME) + 1
      events.splice(0, heldCount)
      times.splice(0, heldCount)
      const log = this.#logs.get(key) ?? {
        key,
        number,
        epoch,
        firstId,
        expiredId: heldCount > 0 ? firstId + heldCount - 1 : 0,
        lastId,
        maxAgeMs,
        lastMaxAgeMs: maxAgeMs,
        newestTime: times.at(-1) ?? Infinity,
        earlierEpochs: this.#tables.earlierEpochs(number, lastId),
        hasEnded: has_ended === 1,
        readers: new Set(),
        states: new Set(),
      }
      log.lastMaxAgeMs = maxAgeMs
      this.#logs.set(key, log)
      this.#ages.watchHeld(log)
      return { log, events, times }
    } catch (error) {
      this.#closeUnused()
      throw errorOf(error, this.name)
    }
  }

  #setLimit(key: string, number: number, maxAgeMs: number): void {
    this.#ages.setLimit(number, maxAgeMs)
    const log = this.#logs.get(key)
    if (log) {
      log.maxAgeMs = maxAgeMs
      log.newestTime = Infinity
      this.#ages.saveSoon(log)
    }
    this.#ages.expire()
  }

  /** Missing if an older copy of the package opened the file. That copy ignores `maxAgeMs`, too. */
  trim?(log: OpenLog, toId: number, force: boolean): void {
    if ([...log.readers].some((reader) => !reader.trim)) throw olderCopy('trim', 'has this key open')
    let refusal: Error | undefined
    try {
      this.queue.storeAll()
      this.queue.storeStates(log)
      refusal = trimLog(this.#tables, log, toId, force)
    } catch (error) {
      throw errorOf(error, this.name)
    }
    if (refusal) throw refusal
  }

  /** The stored events after an ID, up to the end of a row. Throws `SqliteBusError`. Missing if an older copy of the package opened the file. */
  readAfter?(log: OpenLog, afterId: number): BusEvent[] {
    try {
      const row = this.#tables.rowAfter(log.number, afterId, log.lastId)
      return row ? parseEvents([row], log.epoch).events.filter(({ id }) => id > afterId) : []
    } catch (error) {
      throw errorOf(error, this.name)
    }
  }

  /** Reads a state that was stored, and the events after it. From now on, `state` is stored in its place. */
  keepState(log: OpenLog, state: KeptState): StoredState | undefined {
    try {
      this.queue.storeAll()
      const stored = this.#readState(log, state.name)
      if (stored?.data !== undefined) state.storedId = stored.lastEventId
      else if (stored && log.maxAgeMs > 0) this.#markUnsaved(log, state.name)
      log.states.add(state)
      this.#ages.saveSoon(log)
      return stored
    } catch (error) {
      throw errorOf(error, this.name)
    }
  }

  /** Reads the result of `keepState` again. Missing if an older copy of the package opened the file. */
  readState?(log: OpenLog, name: string): StoredState | undefined {
    try {
      this.queue.settle()
      return this.#readState(log, name)
    } catch (error) {
      throw errorOf(error, this.name)
    }
  }

  #readState(log: OpenLog, name: string): StoredState | undefined {
    const row = this.#tables.readState(log.number, name)
    // Expired events are held for other projections, not for a new one.
    if (!row && log.expiredId > 0) return undefined
    const saved = row?.lastEventId === UNSAVED_ID ? undefined : row
    const lastEventId = saved?.lastEventId ?? 0
    const stored = parseEvents(this.#tables.eventsOf(log.number), log.epoch)
    const events = stored.events.filter(({ id }) => id > lastEventId)
    // Events are missing where the log was written to without the projection.
    if (lastEventId + events.length !== stored.lastId) return undefined
    return { data: saved && JSON.parse(saved.json), lastEventId, events }
  }

  /** Makes the file hold events for a projection whose process stops before its first save. */
  #markUnsaved(log: OpenLog, name: string): void {
    try {
      this.#tables.writeState(log.number, name, { json: 'null', lastEventId: UNSAVED_ID })
    } catch {
      // A full disk must not prevent reading. The first save is retried every second.
    }
  }

  closeLog(log: OpenLog, reader: LogReader, ttlMs: number): void {
    this.queue.settle()
    if (!log.readers.delete(reader)) return
    try {
      const limit = lowestLimit(log.lastMaxAgeMs, log.readers)
      if (limit !== log.maxAgeMs && !this.#connection.isBusy) this.#setLimit(log.key, log.number, limit)
    } catch {
      // The lower limit of the closed bus stays until the log is next opened.
    }
    if (log.readers.size > 0) return
    this.#logs.delete(log.key)
    log.cancelWarning?.()
    try {
      if (ttlMs > 0) {
        this.#tables.expireLog(log.number, this.#age + ttlMs)
        this.#awaitExpiry()
      }
    } catch {
      // It is closed all the same, and its time begins when the file is next opened.
    }
    this.#closeUnused()
  }

  get #age(): number {
    return this.#ageAtBoot + uptimeMs()
  }

  /** Takes the file over from the process that had it before. */
  #begin(): void {
    const tables = this.#tables
    if (!tables.hasUtf8) {
      throw new SqliteBusError('file_unavailable', `${this.name} is encoded as UTF-16, but UTF-8 is required`)
    }
    const { version } = tables
    if (version !== undefined && version > TABLES_VERSION) {
      throw new SqliteBusError('file_too_new', `${this.name} was written by a later version of resumable-bus`)
    }
    const before = version === undefined ? undefined : tables.readFile()
    const boot = bootId()
    const isSame = before !== undefined && isSameBoot(before.boot ?? undefined, boot)
    const mayLackEvents = before && ((before.unsynced && !isSame) || !this.#hasLastEvent())
    // SQLite may have put pages of several ages together.
    if (mayLackEvents && !tables.isSound)
      throw createError('file_damaged', 'the database pages are inconsistent', { type: SyntaxError })
    // While the machine was off, the file did not age.
    // Some containers count their own time, and begin anew on a machine that goes on. The file does not get younger by that.
    const uptimeBefore = isSame ? Math.min(before.uptime_ms, uptimeMs()) : 0
    this.#ageAtBoot = before ? before.age_ms - uptimeBefore : -uptimeMs()
    this.#connection.transaction(() => {
      tables.create()
      tables.addMissingTimes(Date.now())
      if (mayLackEvents) tables.renewEpochs()
      tables.expireOpenLogs(this.#age)
      this.#writeState(false)
    })
    if (mayLackEvents || !before) this.#lastEvent?.clear()
    // This commit has waited for the disk: events that are lost with the machine leave a trace.
    this.#connection.syncsCommits = false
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
    if (this.#connection.isBusy) throw transactionError(this.name)
    try {
      this.#connection.syncsCommits = true
      this.#writeState(true)
      this.#isSynced = true
    } catch (error) {
      this.#closeUnused()
      throw errorOf(error, this.name)
    }
  }

  #writeState(isSynced: boolean): void {
    this.#tables.writeFile({
      unsynced: isSynced ? 0 : 1,
      age_ms: this.#age,
      boot: bootId() ?? null,
      uptime_ms: uptimeMs(),
    })
  }

  #dropExpired(): void {
    const expired = this.#tables.expiredLogs(this.#age)
    if (expired.length > 0) {
      const lastEvent = this.#lastEvent
      if (lastEvent && expired.includes(lastEvent.log)) {
        // The last event must not be looked for when it is gone.
        const { log, id } = this.#tables.leaveTrace()
        lastEvent.note(log, id)
      }
      // The small file may still name an earlier event.
      lastEvent?.write()
      this.#tables.deleteLogs(expired)
    }
    this.#awaitExpiry()
  }

  /** Waits for the log that expires next. */
  #awaitExpiry(): void {
    this.#cancelExpiry()
    const next = this.#tables.nextExpiry
    if (next === undefined) return
    this.#cancelExpiry = after(Math.max(next - this.#age, 1), () => {
      try {
        // The user may roll it back.
        if (!this.#connection.isBusy) this.#dropExpired()
      } catch {
        // They are dropped when the next log is opened.
      }
    })
  }

  #closeUnused(): void {
    const isRetry = this.retryClose !== undefined
    this.retryClose = undefined
    this.#cancelCloseRetry()
    if (this.#logs.size > 0) return
    this.#cancelExpiry()
    this.queue.storeRest()
    if (!this.#connection.canRelease) {
      this.retryClose = () => this.#closeUnused()
      this.#cancelCloseRetry = after(CLOSE_RETRY_MS, this.retryClose)
      // Most transactions and loops are over by the end of the turn.
      if (!isRetry) runSoon(() => this.retryClose?.())
      return
    }
    this.queue.close()
    this.#ages.stop()
    openFiles().delete(this.#id)
    try {
      this.#connection.syncsCommits = true
      this.#writeState(true)
    } catch {
      // As if the process had died. The next one finds what is stored.
    }
    this.#lastEvent?.close()
    this.#connection.release()
    this.#closeDatabase()
  }

  /** A database that the user opened is the user's to close. */
  #closeDatabase(): void {
    if (this.#isOwn) this.#database.close()
  }
}

/** Every open bus enforces its own limit, whatever a later one has. 0 is none. */
function lowestLimit(maxAgeMs: number, readers: Iterable<LogReader> = []): number {
  let lowest = maxAgeMs || Infinity
  for (const reader of readers) lowest = Math.min(lowest, reader.maxAgeMs || Infinity)
  return lowest < Infinity ? lowest : 0
}

/** The name of a file in error messages. */
function nameOf(source: FileSource): string {
  return typeof source === 'string' ? source : 'database'
}

function idOf(source: FileSource): FileId {
  try {
    const path = typeof source === 'string' ? source : pathOf(source)
    return (path && fileId(path)) ?? source
  } catch (error) {
    throw errorOf(error, nameOf(source))
  }
}

function openDatabase(file: string): SqliteDatabase {
  try {
    return openFile(file)
  } catch (error) {
    throw errorOf(error, file)
  }
}
