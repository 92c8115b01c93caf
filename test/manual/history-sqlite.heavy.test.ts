import { describe } from 'vitest'
import { TOLERANT_TIMEOUT_MS } from '../support/log/shared-bus.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { historyRecipes } from './history.ts'

describe('the history recipes on SQLite', () => {
  historyRecipes(() => {
    const file = TestFile.forTest()
    return {
      open: (options) => file.openApart({ timeoutMs: TOLERANT_TIMEOUT_MS, ...options }),
      dump: () => file.rows(),
    }
  })
})
