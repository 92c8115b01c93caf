/** The recipes for `publishIn` of docs/backends/sqlite.md, as printed. */

import { createRequire } from 'node:module'
import { DatabaseSync } from 'node:sqlite'
import { BetterSQLiteSession } from 'drizzle-orm/better-sqlite3/session'
import * as sqliteCore from 'drizzle-orm/sqlite-core'
import { Kysely, SqliteDialect } from 'kysely'
import { describe, expect, onTestFinished, test } from 'vitest'
import * as sqlite from '../../src/backends/sqlite/index.ts'
import { readHistory } from '../../src/index.ts'
import { evaluate, importPrinted, printedCode } from '../support/manual/printed.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { SQLITE_LIBRARY } from '../support/sqlite/database.ts'

const PAGE = 'backends/sqlite.md'

/** The ORMs need the API of `better-sqlite3`, which `libsql` has too. */
const Database = createRequire(import.meta.url)(
  SQLITE_LIBRARY.endsWith(':sqlite') ? 'libsql' : SQLITE_LIBRARY,
)

interface App {
  readonly database: sqlite.SqliteDatabase
  readonly bus: sqlite.SqliteBus
  say(text: string): unknown
}

function openForOrm(path: string) {
  const database = new Database(path)
  database.exec('create table messages (text)')
  return { database, bus: sqlite.createSqliteBus({ database, key: 'room:42' }) }
}

const APPS: Record<string, (path: string) => App> = {
  'node:sqlite': (path) =>
    evaluate(printedCode(PAGE, 'say.ts').replace("'app.db'", JSON.stringify(path)), {
      'node:sqlite': { DatabaseSync },
      'resumable-bus/sqlite': sqlite,
    }),

  Drizzle(path) {
    const { database, bus } = openForOrm(path)
    // What `drizzle(database)` returns. Its module would import `better-sqlite3`.
    const dialect = new sqliteCore.SQLiteSyncDialect()
    const session = new BetterSQLiteSession(database, dialect, undefined)
    const db = Object.assign(
      new sqliteCore.BaseSQLiteDatabase('sync', dialect, session as never, undefined),
      {
        $client: database,
      },
    )
    const { say } = importPrinted<{ say(...args: unknown[]): void }>(PAGE, 'say-with-drizzle.ts', {
      'drizzle-orm/sqlite-core': sqliteCore,
    })
    return { database, bus, say: (text) => say(db, bus, text) }
  },

  Kysely(path) {
    const { database, bus } = openForOrm(path)
    const db = new Kysely({ dialect: new SqliteDialect({ database }) })
    const { say } = importPrinted<{ say(...args: unknown[]): Promise<void> }>(PAGE, 'say-with-kysely.ts')
    return { database, bus, say: (text) => say(db, database, bus, text) }
  },
}

describe.each(Object.entries(APPS))('with %s', (_, open) => {
  test('subscribers get the events of committed rows, and none of a transaction whose commit fails', async () => {
    const { database, bus, say } = open(TestFile.forTest().path)
    onTestFinished(() => bus.close().then(() => void database.close()))
    // A deferred constraint fails only at the commit, after `publishIn`.
    database.exec(`
      pragma foreign_keys = on;
      drop table messages;
      create table allowed (text primary key);
      insert into allowed values ('one'), ('three');
      create table messages (text references allowed deferrable initially deferred)`)
    const subscription = bus.subscribe()

    const results = await Promise.allSettled(['one', 'two', 'three'].map(async (text) => say(text)))
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])

    const rows = [{ text: 'one' }, { text: 'three' }]
    for (const [at, data] of rows.entries())
      expect((await subscription.next()).value).toMatchObject({ id: at + 1, data })
    expect(database.prepare('select text from messages').all()).toEqual(rows)
    expect((await readHistory(bus)).events.map(({ data }) => data)).toEqual(rows)
  })
})
