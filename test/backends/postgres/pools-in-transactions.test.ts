/** The stand-ins have the public members of TypeORM 1 and pg-promise 12, which would install a second `pg` for all tests. */

import type pg from 'pg'
import { beforeAll, expect, it } from 'vitest'
import { clientOf, describeWithDatabases, node, poolOf, uniqueName } from '../../support/postgres/bus.ts'
import { WRAPPERS } from '../../support/wrappers.ts'

type Query = (text: string, values: string[]) => Promise<pg.QueryResult>

const managerOf = (query: Query, queryRunner?: object) => ({
  query,
  queryRunner,
  dataSource: { createQueryRunner() {} },
})
const dataSourceOf = (query: Query, manager: object) => ({ query, manager })

describeWithDatabases('publishIn', (databases) => {
  let url: string
  beforeAll(async () => {
    url = await databases.create()
  })

  it.each<[string, (query: Query, pool: pg.Pool) => object]>([
    ['a Pool of pg', (_, pool) => pool],
    ...WRAPPERS.map(([name, wrap]): [string, (query: Query, pool: pg.Pool) => object] => [
      `a Pool behind a Proxy that ${name}`,
      (_, pool) => wrap(pool),
    ]),
    ['the db of pg-promise', (query, $pool) => ({ query, $pool })],
    ['a DataSource of TypeORM', (query) => dataSourceOf(query, managerOf(query))],
    ['the manager of a DataSource', (query) => managerOf(query)],
  ])('refuses %s, with which the event would survive a rollback', async (_, create) => {
    const pool = poolOf(url)
    const { bus } = await node(url, { key: uniqueName() })
    const given = create((text, values) => pool.query(text, values), pool)
    await expect(bus.publishIn(given as never, { type: 'said' })).rejects.toMatchObject({
      name: 'TypeError',
      code: 'invalid_client',
      message: expect.stringContaining('survive a rollback'),
    })
    await bus.catchUp()
    expect(bus.lastEventId).toBe(0)
  })

  it.each<[string, (query: Query) => object]>([
    ['a transaction of pg-promise', (query) => ({ query, ctx: {} })],
    ['the manager of a transaction of TypeORM', (query) => managerOf(query, {})],
    ["an app's own unit of work", (query) => ({ query, getRepository() {} })],
    ['a QueryRunner', (query) => ({ query, manager: managerOf(query, {}) })],
    [
      'a DataSource that leads to the current transaction',
      (query) => dataSourceOf(query, managerOf(query, {})),
    ],
  ])('follows %s', async (_, create) => {
    const client = await clientOf(url)
    const { bus } = await node(url, { key: uniqueName() })
    for (const ending of ['rollback', 'commit']) {
      await client.query('begin')
      await bus.publishIn(create((text, values) => client.query(text, values)) as never, { type: 'said' })
      await client.query(ending)
    }
    await bus.catchUp()
    expect(bus.lastEventId).toBe(1)
  })
})
