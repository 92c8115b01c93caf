import { drizzle } from 'drizzle-orm/node-postgres'
import * as pgCore from 'drizzle-orm/pg-core'
import type pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { POSTGRES_SCHEMA_SQL, type PostgresBus } from '../../../src/backends/postgres/index.ts'
import { SCHEMA_REVISION } from '../../../src/backends/postgres/schema.ts'
import { createProjection, createStore } from '../../../src/extensions/state/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { serveSse } from '../../../src/server/node/index.ts'
import * as lastEventId from '../../../src/wire/last-event-id/index.ts'
import { range } from '../../support/bus/frames.ts'
import { serve } from '../../support/http/server.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { importPrinted, printedSql } from '../../support/manual/printed.ts'
import { describeWithDatabases, heard, ISOLATION_LEVELS, node, poolOf } from '../../support/postgres/bus.ts'
import { until } from '../../support/until.ts'

interface Message {
  readonly id: number
  readonly text: string
}
type Say = (text: string) => Promise<unknown>

const modules = {
  'drizzle-orm/pg-core': pgCore,
  'resumable-bus/last-event-id': lastEventId,
}
const recipe = <Exports>(file: string) => importPrinted<Exports>('backends/postgres.md', file, modules)
const sayWith = (library: string, ...args: unknown[]): Say => {
  const { say } = recipe<{ say(...args: unknown[]): Promise<unknown> }>(`say-with-${library}.ts`)
  return (text) => say(...args, text)
}

const writers: Record<string, (pool: pg.Pool, bus: PostgresBus) => Say | Promise<Say>> = {
  pg: (pool, bus) => sayWith('pg', pool, bus),
  Drizzle: (pool, bus) => sayWith('drizzle', drizzle(pool), bus),
  async 'a trigger'(pool) {
    await pool.query(printedSql('backends/postgres.md', 'create function announce_message'))
    return (text) => pool.query('insert into messages (text) values ($1)', [text])
  },
}

/** An event that is applied twice or never shows in the list. */
const messages = {
  initial: [] as Message[],
  reduce: (list: Message[], { data }: BusEvent) => [...list, data as Message].sort((a, b) => a.id - b.id),
}

describeWithDatabases('the recipes of the guide', (databases) => {
  async function scene(level = 'read committed') {
    const url = await databases.create()
    const pool = poolOf(url, { options: `-c default_transaction_isolation=${level.replace(' ', '\\ ')}` })
    // A repeated text fails at the commit, after its event was published.
    await pool.query(
      'create table messages (id serial primary key, text text not null unique deferrable initially deferred)',
    )
    const { bus } = await node(url, { pool, key: 'room:42' })
    return { url, pool, bus, rows: async () => (await pool.query('select * from messages order by id')).rows }
  }

  it('read the revision of the schema', async () => {
    const { pool } = await scene()
    const { rows } = await pool.query(printedSql('backends/postgres.md', 'select obj_description'))
    expect(rows).toEqual([{ obj_description: `revision ${SCHEMA_REVISION}` }])
  })

  it.each(Object.keys(writers))('deliver exactly the committed rows with %s', async (name) => {
    const { pool, bus, rows } = await scene()
    const follower = new Follower(bus)
    const say = (await writers[name]?.(pool, bus)) as Say
    await say(`it's "one"`)
    await expect(say(`it's "one"`)).rejects.toThrow()
    await say('two')
    expect(await heard(follower, 2)).toEqual(await rows())
    expect(follower.events.map(({ type }) => type)).toEqual(['said', 'said'])
  })

  it('let a trigger publish on a new database before any bus has opened', async () => {
    const url = await databases.create()
    const pool = poolOf(url)
    await pool.query('create table messages (id serial primary key, text text not null)')
    await pool.query(POSTGRES_SCHEMA_SQL)
    await pool.query(printedSql('backends/postgres.md', 'create function announce_message'))
    await pool.query("insert into messages (text) values ('first')")
    const { bus } = await node(url, { key: 'room:42' })
    expect(await heard(new Follower(bus, { lastEventId: 0 }), 1)).toEqual([{ id: 1, text: 'first' }])
  })

  describe.each(ISOLATION_LEVELS.slice(0, 2))('under concurrent writes at %s', (level) => {
    it('give every page, whenever it opens, the rows of the table', async () => {
      const { url, pool, bus, rows } = await scene(level)
      const { loadMessages } = recipe<{
        loadMessages(pool: pg.Pool): Promise<{ data: Message[]; lastEventId: number }>
      }>('load-messages.ts')
      const served = (await node(url, { key: 'room:42' })).bus
      const load = () => loadMessages(pool)
      const server = await serve((req, res) => serveSse(served, req, res, { snapshot: load }))
      const views: (() => Message[])[] = []
      const say = sayWith('pg', pool, bus)

      const write = async (writer: number) => {
        for (let n = 1; n <= 50; n++) {
          await say(`${writer}.${n}`)
          if (writer > 1 || n % 2 === 0) continue
          const page = createStore(server.url(), messages)
          onTestFinished(page.close)
          const projection = createProjection(served, { ...messages, load })
          views.push(page.getSnapshot, () => projection.value)
          const snapshot = await load()
          expect(snapshot.lastEventId).toBe(snapshot.data.length)
        }
      }
      await Promise.all(range(1, 6).map(write))
      await say('the last')

      const expected = await rows()
      await until(() => views.every((view) => view().at(-1)?.text === 'the last'))
      expect(views).toHaveLength(50)
      for (const view of views) expect(view()).toEqual(expected)
    })
  })
})
