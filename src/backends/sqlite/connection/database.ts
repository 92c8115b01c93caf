/* The SQLite libraries that a user or a runtime may have, after the part of their interface that they share. */

import { statSync } from 'node:fs'
import { wrongType } from '../../../util/check.ts'
import { SqliteBusError } from '../errors.ts'

/** The part of a prepared statement that the bus uses. Parameters are positional. */
export interface SqliteStatement {
  /** Executes the statement synchronously. The result is ignored. */
  // biome-ignore lint/suspicious/noExplicitAny: each library has types of its own for what can be bound.
  run(...values: any[]): unknown
  /** Executes the statement synchronously, and returns its rows as objects, with integers as numbers. */
  // biome-ignore lint/suspicious/noExplicitAny: as above.
  all(...values: any[]): unknown[]
  /** Releases the statement. `bun:sqlite` leaves a database open until its statements are finalized. */
  finalize?(): void
}

/** An open database of `node:sqlite`, `better-sqlite3`, `libsql` or `bun:sqlite`, reduced to what the bus uses. */
export interface SqliteDatabase {
  /** Executes one or more statements synchronously. The result is ignored. */
  exec(sql: string): unknown
  /** Compiles one statement, which the bus reuses while the file is open. */
  prepare(sql: string): SqliteStatement
  /** Closes the connection. The bus never calls it on a `database` that you passed. */
  close(): unknown
  /** False once the connection is closed, in `better-sqlite3` and `libsql`. In `node:sqlite` it is a method, which the bus never calls. */
  // biome-ignore lint/suspicious/noExplicitAny: a union would break programs that read it as a boolean.
  readonly open?: any
  /** Whether a transaction is open, in `better-sqlite3`, `libsql` and `bun:sqlite`. Events then wait for its end. */
  readonly inTransaction?: boolean
  /** Whether a transaction is open, in `node:sqlite`. */
  readonly isTransaction?: boolean
}

type Library = Record<string, new (file: string) => SqliteDatabase>

/** Opens a file with the SQLite of the runtime. */
export function openFile(file: string): SqliteDatabase {
  const isBun = 'Bun' in globalThis
  const library = isBun ? 'bun:sqlite' : 'node:sqlite'
  // Loaded here, and not imported: the package must load where the runtime has no SQLite.
  const loaded = process.getBuiltinModule?.(library) as Library | undefined
  if (!loaded) {
    throw new SqliteBusError(
      'sqlite_missing',
      'file requires Node, Deno, or Bun 1.4 or later. On other runtimes, pass an open better-sqlite3 or libsql connection as database',
    )
  }
  const Database = loaded[isBun ? 'Database' : 'DatabaseSync'] as Library[string]
  return new Database(file)
}

export function checkDatabase(database: SqliteDatabase): void {
  const { exec, prepare } = Object(database) as Partial<SqliteDatabase>
  if (typeof exec !== 'function' || typeof prepare !== 'function') {
    throw wrongType(
      'database',
      'an open database from node:sqlite, better-sqlite3, libsql or bun:sqlite',
      database,
    )
  }
}

/** Names a file, whichever path leads to it. Undefined where there is none. */
export function fileId(path: string): string | undefined {
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false })
  return stats && `${stats.dev}:${stats.ino}`
}

/** The path of an open database. Undefined where it is in memory. */
export function pathOf(database: SqliteDatabase): string | undefined {
  const statement = database.prepare('PRAGMA database_list')
  const [main] = statement.all() as { seq: number; file: string }[]
  statement.finalize?.()
  if (main?.seq !== 0) {
    throw new SqliteBusError(
      'file_unavailable',
      'database must return rows as objects, and integers as numbers: remove any driver option that changes this',
    )
  }
  return main.file || undefined
}
