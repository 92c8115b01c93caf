import { it } from 'vitest'
import { createPostgresBus, POSTGRES_SCHEMA_SQL } from '../../src/backends/postgres/index.ts'
import { clientOf, recordingPool, sql } from '../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { untilAsync } from '../support/until.ts'
import { expectCheapOutage } from './crowds.ts'

async function setReadOnly({ url }: PostgresServer, value: 'on' | 'off'): Promise<void> {
  const admin = await clientOf(url)
  await admin.query(`alter system set default_transaction_read_only = ${value}`)
  await admin.query('select pg_reload_conf()')
  const isSet = async () => (await sql(url, 'show transaction_read_only'))[0]?.transaction_read_only === value
  await untilAsync(isSet, 'the new setting')
}

describeOnPostgres('1,000 idle buses share their recovery work', () => {
  it.each([
    ['read-only', 0],
    ['read-only', 9000],
    ['down', 9000],
  ])('while PostgreSQL is %s, with a ttlMs of %i', { timeout: 180_000 }, async (fault, ttlMs) => {
    const server = await PostgresServer.start()
    await sql(server.url, POSTGRES_SCHEMA_SQL)
    const { pool, traffic } = recordingPool(server.url)
    await expectCheapOutage({
      open: (options) => createPostgresBus({ pool, ttlMs, ...options }),
      work: () => traffic.statements.length + traffic.connections,
      fail: () => (fault === 'down' ? server.kill() : setReadOnly(server, 'on')),
      repair: () => (fault === 'down' ? server.up() : setReadOnly(server, 'off')),
    })
  })
})
