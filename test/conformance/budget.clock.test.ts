import { afterAll, describe } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { EventBus } from '../../src/index.ts'
import { useTinyBudget } from '../support/bus/tiny-budget.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { budget } from './budget.ts'

useTinyBudget()

describe('the memory budget in memory', () => {
  budget((options) => new EventBus(options), { isStored: false, numRuns: 40 })
})

describe('the memory budget on SQLite', () => {
  const file = new TestFile()
  let logs = 0
  afterAll(() => file.remove())
  budget((options) => file.open(options, `bus ${++logs}`), { numRuns: 8 })
})

describe('the memory budget on a log in memory', () => {
  budget((options) => createLogBus(new MemoryServer().log(), options), { numRuns: 8 })
})
