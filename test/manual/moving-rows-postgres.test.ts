/** The trigger, route and page of docs/guides/snapshots.md for rows that change their team, as printed. */

import type pg from 'pg'
import { expect, onTestFinished, test, vi } from 'vitest'
import * as stateEntry from '../../src/extensions/state/index.ts'
import * as nodeEntry from '../../src/server/node/index.ts'
import { range } from '../support/bus/frames.ts'
import { serve } from '../support/http/server.ts'
import { evaluate, printedSql, printedWith } from '../support/manual/printed.ts'
import { clientOf, describeWithDatabases, ISOLATION_LEVELS, node, poolOf } from '../support/postgres/bus.ts'
import { until, untilAsync } from '../support/until.ts'

type Orders = Record<string, { id: string; team: string; note: string }>

const PAGE = 'guides/snapshots.md'
const TEAMS = ['red', 'green', 'blue']
const MOVE = 'update orders set team = $2 where id = $1'
const SERIALIZATION_FAILURE = '40001'

describeWithDatabases('rows that change their team', (databases) => {
  async function scene() {
    const url = await databases.create()
    const pool = poolOf(url)
    const { bus } = await node(url, { key: 'orders' })
    await pool.query("create table orders (id text primary key, team text not null, note text default '')")
    await pool.query(printedSql(PAGE, 'create function announce_order'))
    await pool.query("insert into orders (id, team) values ('1', 'red'), ('2', 'red')")

    async function rowsOf(team: string): Promise<Orders> {
      const { rows } = await pool.query('select * from orders where team = $1', [team])
      return Object.fromEntries(rows.map((row) => [row.id, row]))
    }
    const get = vi.fn()
    const route = printedWith(PAGE, 'rowsOf').replace(
      /^declare .*/m,
      "import { app, bus, rowsOf } from 'app'",
    )
    evaluate(route, { app: { app: { get }, bus, rowsOf }, 'resumable-bus/node': nodeEntry })
    const handler = get.mock.lastCall?.[1]
    const server = await serve((req, res) => {
      const team = new URL(`http://host${req.url}`).searchParams.get('team')
      return handler(Object.assign(req, { user: { id: 'ada', team } }), res)
    })

    const pages: { team: string; rows(): Orders; received: unknown[] }[] = []
    async function open(team: string) {
      const received: unknown[] = []
      const createStore = (path: string, { initial, reduce }: stateEntry.StoreOptions<Orders, unknown>) =>
        stateEntry.createStore(server.url(`${path}?team=${team}`), {
          initial,
          reduce(rows, event) {
            received.push(event)
            return reduce(rows, event)
          },
        })
      const { store } = evaluate<{ store: stateEntry.StateStore<Orders> }>(
        printedWith(PAGE, 'type Order ='),
        {
          'resumable-bus/state': { ...stateEntry, createStore },
        },
      )
      onTestFinished(store.close)
      await store.ready
      const page = { team, rows: store.getSnapshot, received }
      pages.push(page)
      return page
    }

    /** A page that shows the last row of its team has applied all earlier events. */
    async function expectPagesToMatchTable() {
      await pool.query(
        "insert into orders (id, team) select 'last ' || team, team from unnest($1::text[]) team",
        [TEAMS],
      )
      for (const { team, rows } of pages) {
        await until(() => `last ${team}` in rows())
        expect(rows()).toEqual(await rowsOf(team))
      }
    }
    return { url, pool, open, expectPagesToMatchTable }
  }

  test.each([
    "update orders set team = 'green'",
    "update orders set note = 'paid' where id = '1'",
    "update orders set id = '3' where id = '1'",
    "delete from orders where id = '1'",
    "update orders set team = 'green'; update orders set team = 'red' where id = '1'",
  ])('every page matches the table after: %s', async (statement) => {
    const { pool, open, expectPagesToMatchTable } = await scene()
    await Promise.all(TEAMS.map(open))
    await pool.query(statement)
    await expectPagesToMatchTable()
  })

  test('the old team learns only the ID of a row that has left', async () => {
    const { pool, open } = await scene()
    const red = await open('red')
    await pool.query("update orders set team = 'green', note = 'secret' where id = '1'")
    await until(() => !('1' in red.rows()))
    expect(red.received.at(-1)).toEqual({ id: 3, v: 1, type: 'left', data: { id: '1' }, path: '/teams/red' })
    expect(JSON.stringify(red.received)).not.toContain('secret')
  })

  const races = ISOLATION_LEVELS.flatMap((level) => ['commit', 'rollback'].map((end) => ({ level, end })))
  test.each(races)('a move waits for another at $level, which ends with $end', async ({ level, end }) => {
    const { url, pool, open, expectPagesToMatchTable } = await scene()
    const pages = await Promise.all(TEAMS.map(open))
    const [first, second] = await Promise.all([clientOf(url), clientOf(url)])
    // The transaction that begins first commits last.
    await second.query('begin')
    await second.query(MOVE, ['2', 'green'])
    await first.query(`begin isolation level ${level}`)
    await first.query(MOVE, ['1', 'green'])
    const waiting = second.query(MOVE, ['1', 'blue'])
    const blocked =
      "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
    await untilAsync(async () => (await pool.query(blocked)).rowCount === 1, 'the second move to wait')
    await first.query(end)
    await waiting
    await second.query('commit')

    await expectPagesToMatchTable()
    expect(pages.filter(({ rows }) => '1' in rows()).map(({ team }) => team)).toEqual(['blue'])
  })

  test('pages that open while writers at every isolation level move and delete rows match the table', async () => {
    const { url, open, expectPagesToMatchTable } = await scene()
    const upsert = 'insert into orders (id, team) values ($1, $2) on conflict (id) do update set team = $2'

    async function write(writer: number) {
      const client = await clientOf(url)
      await client.query(`set default_transaction_isolation = '${ISOLATION_LEVELS[writer % 3]}'`)
      for (const step of range(1, 30)) {
        const id = `${1 + (step % 2)}`
        const team = TEAMS[(writer + step) % 3] as string
        const query =
          step % 7 === 0
            ? client.query('delete from orders where id = $1', [id])
            : client.query(upsert, [id, team])
        await query.catch((error: pg.DatabaseError) => expect(error.code).toBe(SERIALIZATION_FAILURE))
        if (step % 10 === writer) await open(team)
      }
    }
    await Promise.all(TEAMS.map(open))
    await Promise.all(range(1, 6).map(write))
    await expectPagesToMatchTable()
  })
})
