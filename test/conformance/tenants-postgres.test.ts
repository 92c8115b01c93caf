import type pg from 'pg'
import { expect, it } from 'vitest'
import { createPostgresBus } from '../../src/backends/postgres/index.ts'
import { node, poolOf, sql } from '../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { until } from '../support/until.ts'
import { expectIsolation, tenantApp } from './tenants.ts'

async function start() {
  const { url } = await PostgresServer.start()
  return {
    url,
    poolWith: (parts: Partial<URL>) => poolOf(Object.assign(new URL(url), parts).href),
    disconnect: () =>
      sql(url, "select pg_terminate_backend(pid) from pg_stat_activity where application_name <> ''"),
  }
}

describeOnPostgres('tenants behind a Proxy on PostgreSQL', () => {
  it('stay apart', async () => {
    const { url, poolWith, disconnect } = await start()
    await sql(url, 'create database other')
    await expectIsolation({
      clients: [poolWith({ password: 'one' }), poolWith({ password: 'two', pathname: 'other' })],
      open: (pool, key) => createPostgresBus({ pool, key, onDiagnostic() {} }),
      disconnect,
    })
  })

  it.each([
    { username: 'with_password', result: 1 },
    { username: 'successor', result: 'permission_denied' },
    { username: 'successor.project', result: 'permission_denied' },
  ])('get $result when a later request has new credentials for $username', async ({ username, result }) => {
    const { url, poolWith, disconnect } = await start()
    for (const role of new Set(['with_password', username]))
      await sql(url, `create role "${role}" superuser login password 'old'`)
    const { proxy, request } = tenantApp<pg.Pool>('binds')
    const { bus, reports } = await request(poolWith({ username: 'with_password', password: 'old' }), () =>
      node('', { pool: proxy }),
    )
    bus.subscribe()
    await sql(url, "alter role with_password password 'new'")
    await disconnect()
    await until(() => reports.length > 0)
    await expect(bus.catchUp()).rejects.toMatchObject({ code: 'permission_denied' })
    const published = request(poolWith({ username, password: 'new' }), () => bus.publish({ type: 'said' }))
    expect(
      await published.then(
        (event) => event?.id,
        ({ code }) => code,
      ),
    ).toBe(result)
  })
})
