import { describeWithDatabases, node, sql } from '../support/postgres/bus.ts'
import { historyRecipes } from './history.ts'

describeWithDatabases('the history recipes on PostgreSQL', (databases) => {
  historyRecipes(async () => {
    const url = await databases.create()
    return {
      open: async (options) => (await node(url, options)).bus,
      dump: async () =>
        JSON.stringify(await sql(url, "select schema_to_xml('resumable_bus', true, false, '')")),
    }
  })
})
