import { it } from 'vitest'
import { node } from '../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { retryThroughFaults } from './retrying.ts'

describeOnPostgres('publishers that retry on PostgreSQL', () => {
  it('store each key once through kills and dropped connections', { timeout: 180_000 }, async () => {
    const { url } = await PostgresServer.start()
    const { bus } = await node(url, { key: 'payments' })
    await retryThroughFaults(bus, url, ['pg', 'pg', 'pg'])
  })
})
