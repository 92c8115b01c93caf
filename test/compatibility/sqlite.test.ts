import { join } from 'node:path'
import { describe, onTestFinished } from 'vitest'
import { createSqliteBus } from '../../src/sqlite/index.ts'
import { TestDatabase } from '../support/sqlite-database.ts'
import { closedAfterTest, copyFixtures, testBackend, VERSIONS } from './stored-data.ts'

describe.each(VERSIONS)('data of $version in SQLite', ({ folder, stored }) => {
  testBackend(stored, 'sqlite', async () => {
    const database = new TestDatabase(join(copyFixtures(folder), 'bus.sqlite'))
    onTestFinished(() => database.close())
    return async (key, options) => closedAfterTest(createSqliteBus({ ...database.source, key, ...options }))
  })
})
