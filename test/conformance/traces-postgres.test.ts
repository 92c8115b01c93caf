import pg from 'pg'
import { it } from 'vitest'
import { describeWithDatabases, node } from '../support/postgres/bus.ts'
import { expectFinishedTrace } from './traces.ts'

describeWithDatabases('the trace of a finished request on PostgreSQL', (databases) => {
  it('gains no checks, renewals, cleanups or pings', async () => {
    const url = await databases.create()
    await expectFinishedTrace([pg.Client.prototype, 'query'], (options) => node(url, options), [
      /sync/,
      /renew/,
      /cleanup/,
      /version\(/,
    ])
  })
})
