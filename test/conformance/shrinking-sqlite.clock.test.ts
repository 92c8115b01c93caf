import { it, onTestFinished } from 'vitest'
import { TestDatabase } from '../support/sqlite/database.ts'
import { expectShrinkNotice } from './shrinking.ts'

it('a bus without a ringSize gives notice that it shrinks a long log on SQLite', async () => {
  const opened = new TestDatabase(':memory:')
  const { database } = opened
  onTestFinished(() => void opened.close())
  await expectShrinkNotice(
    async (options) =>
      (await import('../../src/backends/sqlite/index.ts')).createSqliteBus({ database, ...options }),
    { supportsReadOnly: false },
  )
})
