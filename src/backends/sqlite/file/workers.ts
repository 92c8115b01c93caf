/*
 * Tells the first process that runs a stored handler from one that joins others. Each holds a read lock on an empty database beside the
 * file, which the system releases when the process ends, also in another container. A lock on the file itself would count every reader.
 */

import { openFile, type SqliteDatabase } from '../connection/database.ts'

export class Workers {
  readonly #path: string
  #database: SqliteDatabase | undefined
  #hasJoined = false

  constructor(databasePath: string) {
    this.#path = `${databasePath}-workers`
  }

  /** Returns true, once, if no other process has joined and still runs. Call it with the file's write lock, so that joins take turns. */
  join(): boolean {
    if (this.#hasJoined) return false
    this.#hasJoined = true
    const isAlone = this.#tryExec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE; ROLLBACK')
    this.#tryExec('BEGIN; SELECT 1 FROM sqlite_schema')
    return isAlone
  }

  close(): void {
    this.#database?.close()
  }

  #tryExec(sql: string): boolean {
    try {
      this.#database ??= openFile(this.#path)
      this.#database.exec(sql)
      return true
    } catch {
      // Without the answer, a claim lasts until it expires.
      return false
    }
  }
}
