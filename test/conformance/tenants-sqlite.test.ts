import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createSqliteBus } from '../../src/backends/sqlite/index.ts'
import { SQLITE_LIBRARY, TestDatabase } from '../support/sqlite/database.ts'
import { removeDatabaseFolder } from '../support/sqlite/folders.ts'
import { lazilyBound } from '../support/wrappers.ts'
import { expectIsolation, PROXY_STYLES } from './tenants.ts'

function databaseAt(path: string) {
  const file = new TestDatabase(path)
  onTestFinished(() => file.close())
  return file.database
}

it.each(['files', 'memory'])('tenants behind a Proxy stay apart on SQLite in %s', async (place) => {
  const directory = mkdtempSync(join(tmpdir(), 'tenants-'))
  onTestFinished(() => removeDatabaseFolder(directory))
  const create = (name: string) => databaseAt(place === 'files' ? join(directory, name) : ':memory:')
  // Native methods refuse a Proxy as `this`.
  const styles = PROXY_STYLES.filter(
    (style) => style !== 'only reads' || !/^(node|bun):/.test(SQLITE_LIBRARY),
  )
  await expectIsolation(
    { clients: [create('a'), create('b')], open: (database, key) => createSqliteBus({ database, key }) },
    styles,
  )
})

it('a Proxy that logs statements still sees them', async () => {
  const statements: string[] = []
  const database = new Proxy(lazilyBound(databaseAt(':memory:')), {
    get: (target, name) =>
      name === 'prepare'
        ? (sql: string) => statements.push(sql) && target.prepare(sql)
        : Reflect.get(target, name),
  })
  await createSqliteBus({ database, key: 'room' }).close()
  expect(statements).toContainEqual(expect.stringContaining('INSERT'))
})
