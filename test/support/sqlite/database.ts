/** An SQLite file, opened with what this runtime has. Programs of the tests use it, too. */

import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import type { SqliteBusOptions, SqliteDatabase } from '../../../src/backends/sqlite/index.ts'

type Open = new (file: string) => SqliteDatabase

const load = createRequire(resolve('test'))

/** The name of the library, and its class. */
const [library, Database] = ((): [string, Open] => {
  // The name or the path of another library to test, such as better-sqlite3.
  const chosen = process.env.SQLITE_LIBRARY
  if (chosen) return [chosen, load(chosen)]
  if ('Bun' in globalThis) return ['bun:sqlite', load('bun:sqlite').Database]
  return ['node:sqlite', load('node:sqlite').DatabaseSync]
})()

export const SQLITE_LIBRARY = library

/** The SQLite of libsql is too old for several connections that write, so a bus keeps its file locked. */
export const CAN_SHARE = library !== 'libsql'

export class TestDatabase {
  readonly path: string
  #database: SqliteDatabase | undefined

  constructor(path: string) {
    this.path = path
  }

  /** The options that name the file to `createSqliteBus`. */
  get source(): Pick<SqliteBusOptions, 'file' | 'database'> {
    return /^(node|bun):/.test(library) ? { file: this.path } : { database: this.database }
  }

  get database(): SqliteDatabase {
    this.#database ??= new Database(this.path)
    return this.#database
  }

  close(): void {
    this.#database?.close()
    this.#database = undefined
  }
}

/** A database, some of whose statements fail as those of a full disk do, or of texts above SQLite's limit. */
export function failing({ database }: TestDatabase) {
  const disk = { isFull: false, maxLength: Infinity }
  const check = (values: unknown[]) => {
    if (disk.isFull) throw Object.assign(new Error('database or disk is full'), { code: 'SQLITE_FULL' })
    if (values.some((value) => typeof value === 'string' && value.length > disk.maxLength)) {
      throw Object.assign(new Error('string or blob too big'), { code: 'SQLITE_TOOBIG' })
    }
  }
  const wrapped = changed(database, (statement, sql) => ({
    run(...values) {
      if (/INSERT|UPDATE/.test(sql)) check(values)
      return statement.run(...values)
    },
  }))
  return { disk, database: wrapped }
}

type Statement = ReturnType<SqliteDatabase['prepare']>

/** The same database with other methods of its statements. It does not tell of transactions. */
export function changed(
  database: SqliteDatabase,
  change: (statement: Statement, sql: string) => Partial<Statement>,
): SqliteDatabase {
  return {
    exec: (sql) => database.exec(sql),
    close: () => database.close(),
    prepare(sql) {
      const statement = database.prepare(sql)
      return {
        all: (...values) => statement.all(...values),
        run: (...values) => statement.run(...values),
        ...change(statement, sql),
      }
    },
  }
}
