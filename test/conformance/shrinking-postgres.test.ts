import { age, describeWithDatabases, node } from '../support/postgres/bus.ts'
import { MAX_AGE_MS, shrinkingRules } from './shrinking.ts'

describeWithDatabases('a bus without a ringSize on PostgreSQL', (databases) => {
  shrinkingRules(async () => {
    const url = await databases.create()
    return {
      open: async (limits) => (await node(url, limits)).bus,
      age: () => age(url, `${2 * MAX_AGE_MS} milliseconds`),
    }
  })
})
