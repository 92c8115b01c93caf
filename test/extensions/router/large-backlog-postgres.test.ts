import { clientOf, describeWithDatabases, KEY, node } from '../../support/postgres/bus.ts'
import { testLargeBacklog } from './large-backlog.ts'

describeWithDatabases('a large backlog on PostgreSQL', (databases) => {
  testLargeBacklog(async () => {
    const url = await databases.create()
    const client = await clientOf(url)
    const numberOf = async (query: string) => Number((await client.query(query)).rows[0].value)
    return {
      url,
      key: KEY,
      bus: (await node(url)).bus,
      countStored: () => numberOf('select count(*) as value from resumable_bus.events'),
      position: () => numberOf('select last_event_id as value from resumable_bus.states'),
    }
  })
})
