import { AsyncLocalStorage } from 'node:async_hooks'
import pg from 'pg'
import { expect, it } from 'vitest'
import { describeWithDatabases, node, poolOf } from '../support/postgres/bus.ts'
import { until } from '../support/until.ts'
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

describeWithDatabases('a Client subclass', (databases) => {
  it("gets a call's queries in the caller's context, and the others in that of the first bus", async () => {
    const request = new AsyncLocalStorage<string>()
    const queries: string[] = []
    class Client extends pg.Client {
      override query(config: unknown): never {
        queries.push(`${request.getStore()}: ${(config as pg.QueryConfig).text}`)
        return super.query(config as pg.QueryConfig) as never
      }
    }
    const pool = poolOf(await databases.create(), { Client: Client as never })
    const { bus } = await request.run('opener', () => node('', { pool, ttlMs: 3000, maxAgeMs: 1000 }))
    await request.run('later', () => bus.publish({ type: 'said' }))
    expect(queries).toContainEqual(expect.stringMatching(/^later: .*append/))
    const earlier = queries.splice(0)
    bus.subscribe()
    const background = [/sync/, /renew/, /cleanup/, /version\(/]
    await until(
      () => background.every((kind) => queries.some((text) => kind.test(text))),
      'the background work',
      30_000,
    )
    expect([...earlier, ...queries].filter((text) => text.startsWith('undefined'))).toEqual([])
  })
})
