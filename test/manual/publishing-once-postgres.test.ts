import { describeWithDatabases, node } from '../support/postgres/bus.ts'
import { publishingOnceRecipes } from './publishing-once.ts'

describeWithDatabases('publishing once on PostgreSQL', (databases) => {
  publishingOnceRecipes(async () => {
    const url = await databases.create()
    return async (key) => (await node(url, { key })).bus
  })
})
