import { describe, onTestFinished, vi } from 'vitest'
import { createSqliteBus } from '../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../support/sqlite/database.ts'
import { MAX_AGE_MS, shrinkingRules } from './shrinking.ts'

describe('a bus without a ringSize on SQLite', () => {
  shrinkingRules(
    async () => {
      const opened = new TestDatabase(':memory:')
      onTestFinished(() => {
        vi.useRealTimers()
        opened.close()
      })
      return {
        open: async (limits) => createSqliteBus({ database: opened.database, key: 'room', ...limits }),
        age: async () => void vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 2 * MAX_AGE_MS }),
      }
    },
    { isShared: false },
  )
})
