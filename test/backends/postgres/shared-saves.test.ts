import pg from 'pg'
import { expect, it, onTestFinished, vi } from 'vitest'
import { POSTGRES_SCHEMA_SQL } from '../../../src/backends/postgres/index.ts'
import { range } from '../../support/bus/frames.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import {
  clientOf,
  describeWithDatabases,
  node,
  recordingPool,
  roleOn,
  sql,
} from '../../support/postgres/bus.ts'
import { until } from '../../support/until.ts'

describeWithDatabases('the saves of a process', (databases) => {
  /** Rooms with the keys 1 to `count`, whose role has only USAGE. When all save at once, the first three need not wait. */
  async function openRooms(count: number) {
    const url = await databases.create()
    const app = await roleOn(url)
    await sql(
      url,
      `${POSTGRES_SCHEMA_SQL} grant usage on schema resumable_bus to ${app.name};
      alter table resumable_bus.states add tx xid8 default pg_current_xact_id(), add n serial`,
    )
    const { pool, traffic } = recordingPool(app.url)
    pool.options.max = 1
    const options = { pool, timeoutMs: 0, checkIntervalMs: Infinity }
    const nodes = await Promise.all(range(1, count).map((n) => node(url, { ...options, key: `${n}` })))
    const buses = nodes.map(({ bus }) => bus)
    return {
      url,
      buses,
      /** Resolves with the codes of the saves that failed. */
      async saveAll(stateOf: (at: number) => unknown = () => 0, name = 'board') {
        // A cleanup would take the place of a save.
        await until(() => traffic.pending === 0)
        const saves = buses.map((bus, at) =>
          saveState(bus, name, { data: stateOf(at), lastEventId: 0, epoch: bus.epoch }),
        )
        return (await Promise.allSettled(saves)).flatMap((save) =>
          'reason' in save ? [save.reason.code] : [],
        )
      },
      /** The keys of each transaction that stored several states, in the order of writing. */
      async groups() {
        const text =
          'select array_agg(key::integer order by n) as keys from resumable_bus.states group by tx having count(*) > 1 order by tx'
        return (await sql(url, text)).map(({ keys }) => keys)
      },
    }
  }

  it('share a statement if they would wait, and keep any text', async () => {
    const { buses, saveAll, groups } = await openRooms(6)
    const name = 'a\n"\\😀'
    const stateOf = (at: number) => [at, `${name}\0\ud800\\u0000`]
    await saveAll(stateOf, name)
    expect(await groups()).toEqual([[4, 5, 6]])
    for (const [at, bus] of buses.entries()) expect((await loadState(bus, name))?.data).toEqual(stateOf(at))
  })

  it.each([
    [
      30_000,
      [
        [4, 5],
        [6, 7],
      ],
    ],
    [33_000, []],
  ])('limit the length of a statement, with states of %d characters', async (length, expected) => {
    const { saveAll, groups } = await openRooms(7)
    await saveAll((at) => 'x'.repeat(at === 6 ? 10_000 : length))
    expect(await groups()).toEqual(expected)
  })

  it('are written in key order, and one whose log is locked is sent alone', async () => {
    const { url, buses, saveAll, groups } = await openRooms(8)
    const publisher = await clientOf(url)
    await publisher.query(
      `begin; select pg_advisory_xact_lock(1919055219, resumable_bus.lock_of('2'));
      select pg_advisory_xact_lock_shared(1919055219, resumable_bus.lock_of('3'))`,
    )
    buses.reverse()
    await saveAll()
    expect(await groups()).toEqual([[1, 3, 4, 5]])
    expect(await sql(url, 'select from resumable_bus.states')).toHaveLength(8)
  })

  it('are not failed by another one', async () => {
    const { url, saveAll } = await openRooms(6)
    await sql(
      url,
      `create function fail() returns trigger language plpgsql as 'begin raise insufficient_privilege; end';
      create trigger fail after insert on resumable_bus.states for each row when (new.key = '5') execute function fail()`,
    )
    expect(await saveAll()).toEqual(['permission_denied'])
    expect(await sql(url, 'select from resumable_bus.states')).toHaveLength(5)
  })

  it('do not escape their JSON again', async () => {
    const { saveAll, groups } = await openRooms(5)
    const query = vi.spyOn(pg.Client.prototype, 'query')
    onTestFinished(() => query.mockRestore())
    const state = { quoted: 'text' }
    await saveAll(() => state)
    const sent = query.mock.calls.flatMap(([config]) => (config as unknown as pg.QueryConfig).values).join()
    expect([await groups(), sent.split(JSON.stringify(state)).length - 1]).toEqual([[[4, 5]], 5])
  })
})
