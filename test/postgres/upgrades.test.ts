import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { POSTGRES_SCHEMA_SQL } from '../../src/postgres/index.ts'
import { range } from '../support/frames.ts'
import {
  clientOf,
  describeWithDatabases,
  heard,
  KEY,
  node,
  poolOf,
  roleOn,
  say,
  sql,
} from '../support/postgres-bus.ts'
import { Follower } from '../support/shared-bus.ts'

/** `POSTGRES_SCHEMA_SQL` of commit e65251c. */
const REVISION_1 = readFileSync(new URL('fixtures/revision-1.sql', import.meta.url), 'utf8')

const FUNCTIONS = "from pg_proc where pronamespace = 'resumable_bus'::regnamespace"
const RELATIONS = "from pg_class where relnamespace = 'resumable_bus'::regnamespace"

const definitionsOf = (url: string) =>
  sql(url, `select pg_get_functiondef(oid) ${FUNCTIONS} union all select relname ${RELATIONS} order by 1`)

const cursorOf = async (url: string) => (await sql(url, 'select resumable_bus.cursor($1)', [KEY]))[0]?.cursor

describeWithDatabases('a schema of revision 1', (databases) => {
  async function installed(text = REVISION_1): Promise<string> {
    const url = await databases.create()
    await sql(url, text)
    return url
  }

  it.each([
    ['as it was written', REVISION_1],
    ['that Knex has damaged', REVISION_1.replace('?', () => '$1')],
  ])('%s is upgraded by racing buses, with its data, during an open transaction', async (_, text) => {
    const url = await installed(text)
    const client = await clientOf(url)
    await say(client, 1)
    await client.query(
      `begin isolation level repeatable read; select resumable_bus.publish('room', 'said', '2'); commit`,
    )
    const cursor = await cursorOf(url)
    await client.query('begin')
    await say(client, 3)

    const nodes = await Promise.all([node(url), node(url), node(url)])
    const [{ bus }] = nodes
    expect([`${bus.epoch}:${bus.lastEventId}`, nodes.flatMap(({ reports }) => reports)]).toEqual([cursor, []])
    const rows = range(1, 600).map((id) => ({ id }))
    await client.query('commit')
    await say(client, rows)
    expect(await heard(new Follower(bus, { lastEventId: 0 }), 4)).toEqual([1, 2, 3, rows])

    // What a process or migration of the earlier version does when it starts.
    await client.query(REVISION_1)
    expect(await sql(url, 'select resumable_bus.version()')).toEqual([{ version: 1 }])
    expect(await definitionsOf(url)).toEqual(await definitionsOf(await installed(POSTGRES_SCHEMA_SQL)))
  })

  it('keeps its owner, grants and epochs when an administrator upgrades it', async () => {
    const url = await databases.create()
    const [owner, app, backup] = [await roleOn(url), await roleOn(url), await roleOn(url)]
    // Like a managed service. Revision 1 then records less about where its data is.
    await sql(url, 'revoke execute on function pg_current_wal_lsn from public')
    await sql(url, `create schema resumable_bus authorization ${owner.name}`)
    await sql(
      owner.url,
      `${REVISION_1}
      grant usage on schema resumable_bus to ${app.name}, ${backup.name};
      grant select on all tables in schema resumable_bus to ${backup.name};
      revoke execute on function resumable_bus.reset_epochs from public;
      select resumable_bus.publish('room', 'said')`,
    )
    const cursor = await cursorOf(url)
    await sql(url, `alter default privileges revoke execute on functions from public; ${POSTGRES_SCHEMA_SQL}`)

    const { bus, reports } = await node(app.url)
    expect([`${bus.epoch}:${bus.lastEventId}`, reports]).toEqual([cursor, []])
    expect(await bus.publish({ type: 'said' })).toMatchObject({ id: 2 })
    await expect(sql(app.url, 'select resumable_bus.reset_epochs()')).rejects.toMatchObject({ code: '42501' })
    expect(
      await sql(
        url,
        `select proowner::regrole as name ${FUNCTIONS} union select relowner::regrole ${RELATIONS}`,
      ),
    ).toEqual([{ name: owner.name }])
    expect(
      await sql(
        backup.url,
        `select relname ${RELATIONS} and relkind = 'r' and not has_table_privilege(oid, 'select')`,
      ),
    ).toEqual([])
  })

  it('serves a role that cannot upgrade it, with one warning, before and after the upgrade', async () => {
    const url = await installed()
    const app = await roleOn(url)
    await sql(url, `grant usage on schema resumable_bus to ${app.name}`)
    await sql(app.url, POSTGRES_SCHEMA_SQL)
    const pool = poolOf(app.url)
    const [a, b] = [await node(url, { pool, ttlMs: 60_000 }), await node(url, { pool, ttlMs: 60_000 })]
    const follower = new Follower(b.bus)
    await a.bus.publish({ type: 'said', data: 1 })
    await say(pool, 2)
    await heard(follower, 2)
    await sql(url, POSTGRES_SCHEMA_SQL)
    await a.bus.publish({ type: 'said', data: 3 })
    expect([await heard(follower, 3), follower.reasons]).toEqual([[1, 2, 3], []])
    expect([a.reports, b.reports]).toMatchObject([
      [{ type: 'callback_error', error: { code: 'schema_outdated' } }],
      [],
    ])
  })
})
