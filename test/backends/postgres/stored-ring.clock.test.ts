/** A bus without `ringSize` on revision 7 of the schema. The conformance suite covers the current one. */

import { readFileSync } from 'node:fs'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { POSTGRES_SCHEMA_SQL } from '../../../src/backends/postgres/index.ts'
import { range } from '../../support/bus/frames.ts'
import {
  describeWithDatabases,
  HOUR,
  KEY,
  node,
  poolOf,
  recordingPool,
  roleOn,
  sql,
} from '../../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../../support/postgres/server.ts'

const REVISION_7 = readFileSync(new URL('fixtures/revision-7.sql', import.meta.url), 'utf8')

/** Stores events as a bus with `ringSize: 20_000` would. */
async function fill(url: string, count: number, key = KEY): Promise<void> {
  const lines = Array(count).fill('{"v":1,"type":"said","data":null}').join('\n')
  await sql(
    url,
    `select resumable_bus.append($1, resumable_bus.sync($1, '', 0, '', 21000, 5000000, null) ->> 'epoch', 'filler.1', 0, $2, $3)`,
    [key, count, lines],
  )
}

const LENGTHS = 'select count(*)::integer from resumable_bus.events group by key order by key'
const lengthsOf = async (url: string) => (await sql(url, LENGTHS)).map(({ count }) => count)

describeWithDatabases('a bus without ringSize', (databases) => {
  async function installed(text: string) {
    const url = await databases.create()
    await sql(url, text)
    const app = await roleOn(url)
    await sql(url, `grant usage on schema resumable_bus to ${app.name}`)
    return { url, appUrl: app.url }
  }

  it('upgrades revision 7, and keeps the ring and byte limit that it had stored', async () => {
    const { url } = await installed(REVISION_7)
    await fill(url, 10_000)
    const { bus, reports } = await node(url)
    await bus.publish({ type: 'said' })
    expect([await lengthsOf(url), bus.earliestAvailableId, reports]).toEqual([[10_001], 1, []])
    expect(await sql(url, 'select max_entries, max_bytes from resumable_bus.logs')).toEqual([
      { max_entries: 21_000, max_bytes: '5000000' },
    ])
  })

  describe('whose role cannot upgrade', () => {
    it("keeps the log's length on revision 7, unlike one with ringSize", async () => {
      const { url, appUrl } = await installed(REVISION_7)
      await fill(url, 10_000)
      const { bus } = await node(appUrl)
      await bus.publish({ type: 'said' })
      expect(await lengthsOf(url)).toEqual([10_000])
      await node(appUrl, { ringSize: 8000 })
      expect(await lengthsOf(url)).toEqual([9000])
    })

    it.each([{}, { ttlMs: HOUR }, { maxAgeMs: HOUR }])(
      'keeps the lengths of logs that open together with %o, and gets no warning',
      async (options) => {
        const { url, appUrl } = await installed(REVISION_7)
        // The last opens share a statement.
        const keys = range(10, 29).map(String)
        for (const key of ['10', '29']) await fill(url, 9500, key)
        const { pool, traffic } = recordingPool(appUrl)
        const nodes = await Promise.all(keys.map((key) => node('', { pool, key, ...options })))
        expect(traffic.statements).toContainEqual(expect.stringContaining('call_group'))
        await Promise.all(nodes.map(({ bus }) => bus.publish({ type: 'said' })))
        expect(await lengthsOf(url)).toEqual([9500, ...Array(18).fill(1), 9500])
        expect(await sql(url, 'select distinct max_entries from resumable_bus.logs order by 1')).toEqual([
          { max_entries: 9000 },
          { max_entries: 9500 },
        ])
        expect(nodes.flatMap(({ reports }) => reports)).toEqual([])
      },
    )

    it('keeps the length of a log that has grown, in a new epoch', async () => {
      const { url, appUrl } = await installed(REVISION_7)
      const { bus } = await node(appUrl, { checkIntervalMs: Infinity })
      await fill(url, 10_000)
      await sql(url, 'select resumable_bus.reset_epochs()')
      await bus.publish({ type: 'said' })
      expect(await lengthsOf(url)).toEqual([10_000])
    })

    it('opens with as many statements on revision 7 as on the current one', async () => {
      const counts = []
      for (const text of [REVISION_7, POSTGRES_SCHEMA_SQL]) {
        const { pool, traffic } = recordingPool((await installed(text)).appUrl)
        await node('', { pool })
        // The cleanup runs in the background.
        counts.push(traffic.statements.filter((text) => !/cleanup|ms_until_due/.test(text)).length)
      }
      expect(counts[0]).toBe(counts[1])
    })
  })
})

describeOnPostgres('a dump of revision 7', () => {
  // Revision 9 has objects that the dump does not drop, so its `drop schema` and `create schema` fail.
  it.each([
    {
      how: 'after the schema was dropped',
      prelude: 'drop schema resumable_bus cascade;',
      flags: ['--single-transaction', '--set=ON_ERROR_STOP=1'],
    },
    { how: 'over the current revision, despite errors', prelude: '', flags: [] },
  ])('restores with its ring $how, before the process has checked the schema', async ({ prelude, flags }) => {
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const server = await PostgresServer.start()
    await sql(server.url, REVISION_7)
    await fill(server.url, 10_000)
    const dump = await server.run('pg_dump', ['--clean', '--if-exists'])
    const pool = poolOf(server.url)
    const before = (await node('', { pool })).bus
    await before.publish({ type: 'lost' })
    const { epoch } = before

    await server.run('psql', [...flags, '--file=-'], prelude + dump)
    await node('', { pool, key: 'new' })
    const { bus } = await node('', { pool })
    expect(await bus.publish({ type: 'said' })).toMatchObject({ id: 10_001 })
    expect(bus.epoch).not.toBe(epoch)
    expect(await lengthsOf(server.url)).toEqual([10_001])
  })
})
