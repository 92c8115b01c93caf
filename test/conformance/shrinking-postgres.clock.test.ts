import { readFileSync } from 'node:fs'
import { it } from 'vitest'
import { POSTGRES_SCHEMA_SQL } from '../../src/backends/postgres/index.ts'
import { poolOf, sql } from '../support/postgres/bus.ts'
import {
  describeOnPgBouncer,
  describeOnPostgres,
  PostgresServer,
  startPgBouncer,
} from '../support/postgres/server.ts'
import { expectShrinkNotice } from './shrinking.ts'

const REVISION_3 = readFileSync(
  new URL('../backends/postgres/fixtures/revision-3.sql', import.meta.url),
  'utf8',
)

function expectNoticeAt(url: string, ttlMs = 0): Promise<void> {
  const pool = poolOf(url)
  return expectShrinkNotice(async (options) =>
    (await import('../../src/backends/postgres/index.ts')).createPostgresBus({ pool, ttlMs, ...options }),
  )
}

describeOnPostgres('a bus without a ringSize, whose role has only usage,', () => {
  it.each([
    ['by default', POSTGRES_SCHEMA_SQL, 0],
    ['with ttlMs', POSTGRES_SCHEMA_SQL, 600_000],
    ['on an outdated schema', REVISION_3, 0],
  ])('gives notice that it shrinks a long log %s', async (_, schema, ttlMs) => {
    const { url } = await PostgresServer.start()
    for (const text of [schema, 'create role app login', 'grant usage on schema resumable_bus to app'])
      await sql(url, text)
    await expectNoticeAt(Object.assign(new URL(url), { username: 'app' }).href, ttlMs)
  })
})

describeOnPgBouncer('a bus without a ringSize behind PgBouncer', () => {
  it('gives notice that it shrinks a long log', async () => {
    await expectNoticeAt(await startPgBouncer((await PostgresServer.start()).url, 'transaction'))
  })
})

describeOnPostgres('a bus without a ringSize that opens in a group', () => {
  it.each([0, 600_000])('gives notice that it shrinks a long log, with a ttlMs of %i', async (ttlMs) => {
    const pool = poolOf((await PostgresServer.start()).url)
    await expectShrinkNotice(async (options) => {
      const { createPostgresBus } = await import('../../src/backends/postgres/index.ts')
      const others = [...'abcde'].map((key) => createPostgresBus({ pool, ttlMs, key }))
      const bus = await createPostgresBus({ pool, ttlMs, ...options })
      for (const other of others) await (await other).close()
      return bus
    })
  })
})
