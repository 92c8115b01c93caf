import { describe, expect, it } from 'vitest'
import { POSTGRES_SCHEMA_SQL } from '../../src/backends/postgres/index.ts'
import { clientOf, describeWithDatabases, KEY, node, roleOn, sql } from '../support/postgres/bus.ts'
import { describeOnPgBouncer, startPgBouncer } from '../support/postgres/server.ts'
import { until } from '../support/until.ts'
import { holds, IMPORTED, RING_ENTRIES } from './holds.ts'
import { storedHandlers } from './stored-handlers.ts'
import { importEvents, lostHolds, record, type StoredSite, work } from './stored-site.ts'
import { publish } from './world.ts'

/** `url` is the owner's, and buses connect to `busUrl`. */
function siteOn(url: string, busUrl = url): StoredSite {
  return {
    open: async (options) => (await node(busUrl, options)).bus,
    countStored: async () => Number((await sql(url, 'select count(*) from resumable_bus.events'))[0]?.count),
  }
}

const importSql = (count: number) =>
  `select count(resumable_bus.publish('${KEY}', case mod(n, 1000) when 0 then 'rare' else 'usual' end)) from generate_series(1, ${count}) as n`

describeWithDatabases('PostgreSQL', (databases) => {
  describe('with a role that may only use the schema', () => {
    async function start() {
      const url = await databases.create()
      await sql(url, POSTGRES_SCHEMA_SQL)
      const role = await roleOn(url)
      await sql(url, `grant usage on schema resumable_bus to ${role.name}`)
      return siteOn(url, role.url)
    }
    storedHandlers(start)
    holds(start)
  })

  describeOnPgBouncer('behind PgBouncer', () => {
    async function start(): Promise<StoredSite> {
      const url = await databases.create()
      return siteOn(url, await startPgBouncer(url, 'transaction'))
    }
    storedHandlers(start)
    holds(start)
  })

  async function withStoppedHandler() {
    const url = await databases.create()
    const site = siteOn(url)
    const { names, onDiagnostic } = lostHolds()
    const bus = await site.open({ onDiagnostic })
    await work(bus, { type: 'rare' })
    return { url, bus, names, ...site }
  }

  it.each(['read committed', 'repeatable read'])('holds one SQL statement under %s', async (level) => {
    const { url, bus } = await withStoppedHandler()
    await sql(url, `begin isolation level ${level}; ${importSql(IMPORTED)}; commit`)
    expect(await work(bus, { type: 'rare' })).toHaveLength(12)
  })

  it('reports a queued burst that its timeout leaves no time to store', async () => {
    const { url, bus, names } = await withStoppedHandler()
    await bus.close()
    const client = await clientOf(url)
    await client.query(`begin isolation level repeatable read; ${importSql(51_000)}; commit`)
    await client.query("set statement_timeout = '5s'")
    await client.query('select resumable_bus.cleanup()')
    const next = await siteOn(url).open({ onDiagnostic: (report) => names.push(report.type) })
    expect([names, (await work(next, { type: 'rare' }))[0]]).toEqual([
      ['callback_error'],
      { from: 1, to: 42_000 },
    ])
  })

  it.each([
    ['7 days without progress', "update resumable_bus.state_holds set since = since - interval '7 days'"],
    ['256 MiB', 'update resumable_bus.logs set total_bytes = total_bytes + 268435456'],
  ])('gives up a hold after %s, and reports that once', async (_, exceed) => {
    const { url, bus, names, countStored } = await withStoppedHandler()
    await importEvents(bus, IMPORTED)
    await sql(url, "update resumable_bus.state_holds set since = since + interval '1 second'")
    await bus.catchUp?.()
    expect([await countStored(), names]).toEqual([IMPORTED, []])
    await sql(url, "update resumable_bus.state_holds set since = since - interval '1 second'")
    await sql(url, exceed)
    await publish(bus, 1)
    await until(() => names.length > 0)
    await bus.catchUp?.()
    expect([await countStored(), names]).toEqual([RING_ENTRIES, ['handler:mails']])
  })

  it('releases a long backlog in steps, so that no publish deletes all of it', async () => {
    const { url, bus, countStored } = await withStoppedHandler()
    await bus.close()
    await sql(url, importSql(IMPORTED))
    await sql(url, 'update resumable_bus.states set last_event_id = $1', [IMPORTED])
    await sql(url, importSql(1))
    expect(await countStored()).toBe(IMPORTED - 1000)
  })

  it('starts many handlers at once, each with its own position', async () => {
    const bus = await siteOn(await databases.create()).open()
    await publish(bus, 2)
    const handlers = Array.from({ length: 100 }, (_, n) =>
      record(bus, { storeAs: `mails ${n}`, lastEventId: n % 2 }),
    )
    for (const { done } of handlers) await done()
    expect(handlers.map(({ got }) => got)).toEqual(handlers.map((_, n) => (n % 2 ? [2] : [1, 2])))
  })
})
