import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createPostgresBus, POSTGRES_SCHEMA_SQL } from '../../../src/backends/postgres/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, publish } from '../../support/log/shared-bus.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import { printedSql } from '../../support/manual/printed.ts'
import {
  clientOf,
  describeWithDatabases,
  heard,
  ISOLATION_LEVELS,
  KEY,
  lastIdOf,
  node,
  poolOf,
  roleOn,
  say,
  sql,
  uniqueName,
} from '../../support/postgres/bus.ts'
import { until } from '../../support/until.ts'

/** Without a timeout, so that only an immediate error can end it. */
const open = (url: string) => createPostgresBus({ pool: poolOf(url), key: KEY, timeoutMs: 0 })

describeWithDatabases('the schema', (databases) => {
  it.each(ISOLATION_LEVELS)('is installed once when processes race, under %s', async (level) => {
    const url = await databases.create()
    await sql(
      url,
      `alter database ${new URL(url).pathname.slice(1)} set default_transaction_isolation = '${level}'`,
    )
    const nodes = await Promise.all(range(1, 8).map(() => node(url)))
    const events = await Promise.all(nodes.map(({ bus }) => publish(bus, 5)))
    expect(
      events
        .flat()
        .map(({ id }) => id)
        .sort((a, b) => a - b),
    ).toEqual(range(1, 40))
    expect(new Set(nodes.map(({ bus }) => bus.epoch)).size).toBe(1)
    expect(nodes.flatMap(({ reports }) => reports)).toEqual([])
  })

  it('can be installed by a migration, repeatedly, and keeps the cursors from before the first bus', async () => {
    const url = await databases.create()
    const client = await clientOf(url)
    await client.query(`begin; ${POSTGRES_SCHEMA_SQL} rollback`)
    await client.query(POSTGRES_SCHEMA_SQL)
    await say(client, 1)
    // A named statement must be a single one.
    await client.query({ name: 'migration', text: POSTGRES_SCHEMA_SQL })
    const [{ cursor }] = (await client.query('select resumable_bus.cursor($1)', [KEY])).rows
    const { bus } = await node(url)
    expect(`${bus.epoch}:${bus.lastEventId}`).toBe(cursor)
  })

  it.each([
    ['a positional binding of Knex, Sequelize or JDBC', /\?/],
    ['a named binding of Knex, Sequelize or SQLAlchemy', /(?<!:):\w/],
    ['a variable of pg-promise or Flyway', /\$[\d{(<[/]/],
    ['a placeholder of psycopg', /%/],
    ['an escape or the end of a string literal', /[\\`]/],
    ['text in another encoding', /[^ -~\n]/],
  ])('has nothing that a migration tool could take for %s', (_, pattern) => {
    expect(POSTGRES_SCHEMA_SQL).not.toMatch(pattern)
  })

  it('is installed again if it is dropped, with one resync', async () => {
    const url = await databases.create()
    const [a, b] = [await node(url), await node(url)]
    const follower = new Follower(b.bus)
    await publish(a.bus, 3)
    await heard(follower, 3)
    await sql(url, 'drop schema resumable_bus cascade')
    expect(await a.bus.publish({ type: 'said', data: 'new' })).toMatchObject({ id: 1 })
    await until(() => follower.events.length === 4)
    expect(follower.reasons).toEqual(['epoch_reset'])
  })

  it('works after all of its tables were truncated', async () => {
    const url = await databases.create()
    const { bus } = await node(url)
    await publish(bus, 3)
    const tables = await sql(
      url,
      "select format('%I.%I', schemaname, tablename) from pg_tables where schemaname = 'resumable_bus'",
    )
    await sql(url, `truncate ${tables.map(({ format }) => format)}`)
    await say(poolOf(url), 1)
    expect(await bus.publish({ type: 'said' })).toMatchObject({ id: 2 })
  })

  it.each(['delete from resumable_bus.logs', 'truncate resumable_bus.logs cascade'])(
    'starts a log over after %s',
    async (statement) => {
      const url = await databases.create()
      const { bus } = await node(url)
      const follower = new Follower(bus)
      await publish(bus, 3)
      await sql(url, statement)
      await say(poolOf(url), 'new')
      await until(() => follower.events.length === 4)
      expect([follower.reasons, follower.events[3]]).toMatchObject([['epoch_reset'], { id: 1, data: 'new' }])
    },
  )

  it('is refused and left alone if a later version wrote it', async () => {
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const url = await databases.create()
    const { bus, reports } = await node(url, { checkIntervalMs: 100 })
    await publish(bus, 1)
    await sql(
      url,
      "create or replace function resumable_bus.version() returns integer language sql as 'select 2'",
    )
    const before = await sql(url, 'select xmin::text, * from resumable_bus.logs')
    await expect(open(url)).rejects.toMatchObject({ code: 'schema_too_new' })
    bus.subscribe()
    // A process checks the schema every five seconds.
    vi.advanceTimersByTime(5000)
    await until(() => reports.length > 0)
    expect(reports).toMatchObject([{ type: 'backend_unavailable', error: { code: 'schema_too_new' } }])
    await expect(bus.publish({ type: 'said' })).rejects.toMatchObject({ code: 'schema_too_new' })
    expect(await sql(url, 'select xmin::text, * from resumable_bus.logs')).toEqual(before)
  })

  it('is refused in a database that cannot store all text', async () => {
    const url = await databases.create("encoding 'LATIN1' locale 'C' template template0")
    await expect(open(url)).rejects.toMatchObject({
      code: 'backend_unsupported',
      message: expect.stringContaining('UTF8'),
    })
  })

  it('needs a database and a role that exist', async () => {
    const url = await databases.create()
    await expect(open(`${Object.assign(new URL(url), { pathname: uniqueName() })}`)).rejects.toMatchObject({
      code: 'database_not_found',
    })
    await expect(open(`${Object.assign(new URL(url), { username: uniqueName() })}`)).rejects.toMatchObject({
      code: 'permission_denied',
    })
  })

  describe('for a role', () => {
    const DENIED = { code: 'permission_denied', message: expect.stringContaining('USAGE on the schema') }

    it('can be installed only with CREATE on the database, or in a schema that the role owns', async () => {
      const url = await databases.create()
      const role = await roleOn(url)
      await expect(open(role.url)).rejects.toMatchObject(DENIED)
      await sql(url, `create schema resumable_bus authorization ${role.name}`)
      expect(await publish((await node(role.url)).bus, 1)).toMatchObject([{ id: 1 }])
    })

    it('needs USAGE and nothing else, and works again once that is back', async () => {
      const url = await databases.create()
      await sql(
        url,
        `alter default privileges revoke execute on functions from public; ${POSTGRES_SCHEMA_SQL}`,
      )
      const role = await roleOn(url)
      const grant = printedSql('backends/postgres.md', 'grant usage').replace(/app;$/, role.name)
      await expect(open(role.url)).rejects.toMatchObject(DENIED)

      await sql(url, grant)
      const { bus } = await node(role.url, { ttlMs: 60_000 })
      const follower = new Follower(bus)
      const client = await clientOf(role.url)
      await publish(bus, 1)
      await say(client, 1)
      await saveState(bus, 'state', { data: 1, lastEventId: 1, epoch: bus.epoch })
      expect([await lastIdOf(client), await loadState(bus, 'state')]).toMatchObject([2, { data: 1 }])
      await expect(client.query('delete from resumable_bus.logs')).rejects.toMatchObject({ code: '42501' })

      await sql(url, `revoke usage on schema resumable_bus from ${role.name}`)
      await expect(bus.publish({ type: 'said' })).rejects.toMatchObject(DENIED)
      await expect(bus.publishIn(client, { type: 'said' })).rejects.toMatchObject(DENIED)
      await expect(client.query('select resumable_bus.channel()')).rejects.toMatchObject({ code: '42501' })

      await sql(url, grant)
      await say(client, 2)
      expect([await heard(follower, 3), follower.reasons]).toEqual([[0, 1, 2], []])
    })
  })

  it('ignores tables of the same names in the session of a publisher', async () => {
    const url = await databases.create()
    const follower = new Follower((await node(url)).bus)
    const client = await clientOf(url)
    await client.query(
      "create temp table pending (key text, body text); create temp table logs (); set search_path = ''",
    )
    await say(client, 1)
    expect(await heard(follower, 1)).toEqual([1])
  })
})
