import { describeWithDatabases, node } from '../support/postgres/bus.ts'
import { describeBursts } from './bursts.ts'

describeWithDatabases('PostgreSQL', (databases) => {
  describeBursts('pg', async () => {
    const url = await databases.create()
    return (options) => node(url, options)
  })
})
