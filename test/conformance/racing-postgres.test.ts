import { describeWithDatabases, node, poolOf } from '../support/postgres/bus.ts'
import { racing } from './racing-suite.ts'

describeWithDatabases('publishing, trimming, paging and resuming on PostgreSQL', (databases) => {
  racing(async () => {
    const url = await databases.create()
    return {
      url,
      connect() {
        const pool = poolOf(url)
        return async (key) => (await node(url, { pool, key })).bus
      },
    }
  })
})
