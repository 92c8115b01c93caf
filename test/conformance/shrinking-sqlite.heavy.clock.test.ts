import { describe, onTestFinished, vi } from 'vitest'
import { TestFile } from '../support/sqlite/bus.ts'
import { MAX_AGE_MS, shrinkingRules } from './shrinking.ts'

describe('a bus without a ringSize on SQLite', () => {
  shrinkingRules(async () => {
    const file = TestFile.forTest()
    onTestFinished(() => void vi.useRealTimers())
    return {
      open: async (limits) => file.openApart(limits),
      age: async () => void vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 2 * MAX_AGE_MS }),
    }
  })
})
