import { createPostgresBus } from '../../src/backends/postgres/index.ts'
import { useTinyBudget } from '../support/bus/tiny-budget.ts'
import { describeWithDatabases, poolOf, uniqueName } from '../support/postgres/bus.ts'
import { budget } from './budget.ts'

useTinyBudget()

describeWithDatabases('the memory budget on PostgreSQL', (databases) => {
  let url: string | undefined
  budget(async (options) => {
    url ??= await databases.create()
    return createPostgresBus({ pool: poolOf(url, { idleTimeoutMillis: 200 }), key: uniqueName(), ...options })
  })
})
