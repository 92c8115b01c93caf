/** `publishIn` in the transactions of ORMs. Their drivers for better-sqlite3 run on libsql, which has its API, unless `SQLITE_LIBRARY` names it. */

import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import { BetterSQLiteSession } from 'drizzle-orm/better-sqlite3/session'
import { BaseSQLiteDatabase, integer, SQLiteSyncDialect, sqliteTable } from 'drizzle-orm/sqlite-core'
import { Kysely, SqliteDialect } from 'kysely'
import { expect, onTestFinished, test } from 'vitest'
import type { SqliteDatabase } from '../../../src/backends/sqlite/index.ts'
import { range } from '../../support/bus/frames.ts'
import { withCode } from '../../support/sqlite/app.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { SQLITE_LIBRARY } from '../../support/sqlite/database.ts'

const Database = createRequire(resolve('test'))(
  SQLITE_LIBRARY.endsWith(':sqlite') ? 'libsql' : SQLITE_LIBRARY,
)

function start() {
  const file = TestFile.forTest()
  const database: SqliteDatabase = new Database(file.path)
  onTestFinished(() => file.close().then(() => void database.close()))
  database.exec('CREATE TABLE orders (id INTEGER)')
  const bus = file.open({ database, checkIntervalMs: Infinity })
  const delivered: unknown[] = []
  bus.subscribe({ filter: ({ data }) => delivered.push(data) < 0 })
  const stored = () =>
    (database.prepare('SELECT id FROM orders').all() as { id: number }[]).map(({ id }) => id)
  return { database, bus, delivered, stored }
}

test("an event shares the fate of Drizzle's transaction, also of a nested one", async () => {
  const { database, bus, delivered, stored } = start()
  const dialect = new SQLiteSyncDialect()
  // `drizzle()` would import better-sqlite3.
  const session = new BetterSQLiteSession(database as never, dialect, undefined)
  const db = new BaseSQLiteDatabase('sync', dialect, session, undefined)
  const orders = sqliteTable('orders', { id: integer() })
  const order = (id: number) => {
    db.insert(orders).values({ id }).run()
    bus.publishIn(database, { type: 'ordered', data: id })
  }
  const cancel = (tx: { rollback(): never }) => {
    order(99)
    tx.rollback()
  }
  expect(() => db.transaction(cancel)).toThrow('Rollback')
  db.transaction((tx) => {
    order(1)
    expect(() => tx.transaction(cancel)).toThrow('Rollback')
    expect(() => bus.publishIn(tx as never, { type: 'ordered' })).toThrow(withCode('invalid_client'))
    order(2)
  })
  await expect.poll(() => delivered).toEqual([1, 2])
  expect(stored()).toEqual([1, 2])
})

test("a queue of Kysely's transactions delivers the committed events as it goes", async () => {
  const { database, bus, delivered, stored } = start()
  const db = new Kysely<{ orders: { id: number } }>({
    dialect: new SqliteDialect({ database: database as never }),
  })
  let deliveredBeforeLast = 0
  const order = (id: number) =>
    db.transaction().execute(async (tx) => {
      await tx.insertInto('orders').values({ id }).execute()
      await new Promise(setImmediate)
      bus.publishIn(database, { type: 'ordered', data: id })
      deliveredBeforeLast = delivered.length
      if (id % 2 === 0) throw new Error('out of stock')
    })
  await Promise.allSettled(range(1, 40).map(order))
  const committed = range(1, 40).filter((id) => id % 2 === 1)
  await expect.poll(() => delivered).toEqual(committed)
  expect(stored()).toEqual(committed)
  expect(deliveredBeforeLast).toBeGreaterThan(10)
})
