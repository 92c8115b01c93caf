/*
 * Statements, transactions and settings on a connection that may be the user's. Every pragma names `main`, since without a schema
 * several of them also apply to attached databases.
 *
 * Whatever can fail with `SQLITE_BUSY` goes through `exec`. libsql leaves a prepared statement active after that error, and the
 * connection then never commits again.
 */

import type { SqliteDatabase, SqliteStatement } from './database.ts'
import { isConnectionBusy } from './errors.ts'

/** Values of `PRAGMA synchronous`. */
const NORMAL = 1
const FULL = 2

/** A read, which is when SQLite takes and releases locks. */
const READ = 'SELECT 1 FROM main.sqlite_schema WHERE 0'

export class Connection {
  /** Whether our own commits wait for the disk. If not, they survive the process, but maybe not the machine. */
  syncsCommits = true
  readonly #database: SqliteDatabase
  readonly #isShared: boolean
  readonly #statements = new Map<string, SqliteStatement>()
  #lockingModeBefore: string | undefined
  #journalModeBefore: string | undefined
  #isWal = false
  /** The last known `synchronous`, which only stays valid on a connection of our own. */
  #ownSynchronous: number | undefined
  #isWriting = false

  /** `isShared`: the user has the connection too. Methods throw what the library throws. */
  constructor(database: SqliteDatabase, isShared: boolean) {
    this.#database = database
    this.#isShared = isShared
  }

  /** The part of `lock` that works in a transaction: no other process can take the file after it. */
  reserve(): void {
    this.#withoutWaiting(() => {
      this.#lockingModeBefore ??= this.#get('locking_mode')
      // From here on SQLite keeps each lock that it takes. The system frees them with the process.
      this.#set('locking_mode', 'EXCLUSIVE')
      this.exec(READ)
    })
  }

  /** Takes the file for this process. Call `release` afterwards, even if this throws. */
  lock(): void {
    this.reserve()
    this.#withoutWaiting(() => {
      const journalMode = this.#get('journal_mode')
      this.#journalModeBefore ??= journalMode
      // Takes the write lock. `BEGIN IMMEDIATE` would lock attached databases as well.
      this.exec('BEGIN')
      try {
        this.#set('user_version', this.#get('user_version'))
      } finally {
        this.#tryExec('ROLLBACK')
      }
      // With WAL, transactions across several files would no longer be atomic.
      if (this.#hasAttachedFiles && ['delete', 'truncate', 'persist'].includes(journalMode)) return
      // better-sqlite3 lowers this on entering WAL, unless it was set explicitly.
      this.#set('synchronous', this.#get('synchronous'))
      this.#set('journal_mode', 'WAL')
      this.#isWal = this.#get('journal_mode') === 'wal'
    })
  }

  /** Unlocks the file and restores the settings. Never throws. */
  release(): void {
    try {
      if (this.#lockingModeBefore) this.#withoutWaiting(() => this.#unlock())
    } catch {
      // The file is damaged, or the database is closed. Closing it frees the lock.
    }
    for (const statement of this.#statements.values()) statement.finalize?.()
    this.#statements.clear()
  }

  #unlock(): void {
    const lockingMode = this.#lockingModeBefore as string
    this.#set('locking_mode', lockingMode)
    // A WAL that was opened in exclusive mode pins that mode.
    if (this.#get('locking_mode') !== lockingMode) {
      this.#set('journal_mode', 'DELETE')
      this.#set('locking_mode', lockingMode)
    }
    this.exec(READ)
    if (this.#journalModeBefore) this.#set('journal_mode', this.#journalModeBefore)
  }

  /** The user has a transaction or a statement open, so a write would be refused or not committed. Never throws. */
  get isBusy(): boolean {
    if (!this.#isShared || this.#database.open === false) return false
    try {
      // On a closed database, libsql would abort the process here.
      const inTransaction = this.#database.inTransaction ?? this.#database.isTransaction
      if (inTransaction) return true
      // Fails while a statement is writing, and in better-sqlite3 while any iterator is open.
      this.exec('SAVEPOINT resumable_bus; RELEASE resumable_bus')
      // A wrapper may have neither property.
      if (inTransaction === undefined) this.exec('BEGIN; COMMIT')
      return false
    } catch (error) {
      return isConnectionBusy(error)
    }
  }

  /** Whether `release` would succeed now: an open iterator prevents it, too. Never throws. */
  get canRelease(): boolean {
    if (this.isBusy) return false
    try {
      if (this.#isShared) this.exec('PRAGMA main.wal_checkpoint')
      return true
    } catch (error) {
      return !isConnectionBusy(error)
    }
  }

  /** Runs `write` atomically, as part of the user's transaction if one is open. */
  transaction(write: () => void): void {
    if (this.isBusy) {
      write()
      return
    }
    this.#withOwnDurability(() => {
      this.run('BEGIN')
      try {
        write()
        this.run('COMMIT')
      } catch (error) {
        // SQLite may have rolled back already, as it does on a full disk.
        this.#tryExec('ROLLBACK')
        throw error
      }
    })
  }

  /**
   * A transaction that deletes for good: it waits for the disk. On a connection of our own, it also overwrites the space that it frees,
   * and empties the WAL, which has the earlier versions of those pages.
   */
  erase(write: () => void): void {
    const { syncsCommits } = this
    // The pragma reports FAST as 2, but reads 2 as ON.
    const before = this.#isShared ? undefined : ['OFF', 'ON', 'FAST'][Number(this.#get('secure_delete'))]
    if (before) this.#set('secure_delete', 'ON')
    this.syncsCommits = true
    try {
      this.transaction(write)
    } finally {
      this.syncsCommits = syncsCommits
      if (before) this.#set('secure_delete', before)
    }
    // The rows are gone even if this fails, as on a full disk.
    if (!this.#isShared) this.#tryExec('PRAGMA main.wal_checkpoint(TRUNCATE)')
  }

  run(sql: string, ...values: unknown[]): void {
    this.#withOwnDurability(() => this.#statement(sql).run(...values))
  }

  all<Row>(sql: string, ...values: unknown[]): Row[] {
    return this.#statement(sql).all(...values) as Row[]
  }

  exec(sql: string): void {
    this.#database.exec(sql)
  }

  /** `synchronous` belongs to the connection, so ours applies only while we write. The user may change theirs at any time. */
  #withOwnDurability(write: () => void): void {
    // Without WAL, anything below FULL could corrupt the file in a power failure.
    const wanted = this.syncsCommits || !this.#isWal ? FULL : NORMAL
    const before = this.#isWriting ? wanted : (this.#ownSynchronous ?? Number(this.#get('synchronous')))
    // It cannot be changed inside the user's transaction, whose setting then applies.
    const isChanged = before !== wanted && this.#tryExec(`PRAGMA main.synchronous = ${wanted}`)
    const wasWriting = this.#isWriting
    this.#isWriting = true
    try {
      write()
    } finally {
      this.#isWriting = wasWriting
      if (!this.#isShared) this.#ownSynchronous = wanted
      else if (isChanged) this.#set('synchronous', before)
    }
  }

  /** A file that is in use stays in use, and some libraries would block the process for five seconds. */
  #withoutWaiting(action: () => void): void {
    const timeout = this.#get('busy_timeout')
    this.#set('busy_timeout', 0)
    try {
      action()
    } finally {
      this.#set('busy_timeout', timeout)
    }
  }

  get #hasAttachedFiles(): boolean {
    return this.all<{ seq: number; file: string }>('PRAGMA database_list').some(
      ({ seq, file }) => seq > 1 && file,
    )
  }

  #get(pragma: string): string {
    // The column is not always named after the pragma.
    return `${Object.values(this.all<object>(`PRAGMA main.${pragma}`)[0] ?? {})[0]}`
  }

  #set(pragma: string, value: string | number): void {
    this.exec(`PRAGMA main.${pragma} = ${value}`)
  }

  #tryExec(sql: string): boolean {
    try {
      this.exec(sql)
      return true
    } catch {
      return false
    }
  }

  #statement(sql: string): SqliteStatement {
    const statement = this.#statements.get(sql) ?? this.#database.prepare(sql)
    this.#statements.set(sql, statement)
    return statement
  }
}
