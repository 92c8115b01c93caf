import * as fc from 'fast-check'
import type pg from 'pg'
import { beforeAll, describe, expect, it } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { Follower, withoutSweep } from '../../support/log/shared-bus.ts'
import {
  clientOf,
  describeWithDatabases,
  heard,
  ISOLATION_LEVELS,
  lastIdOf,
  node,
  poolOf,
  say,
  sql,
  uniqueName,
} from '../../support/postgres/bus.ts'
import { Program } from '../../support/programs.ts'
import { runs } from '../../support/runs.ts'
import { until, untilAsync } from '../../support/until.ts'

const WRITERS = 3
const ROOMS = 2

const step = fc.record({
  action: fc.constantFrom(
    ...([
      'publishIn',
      'publishIn',
      'SQL',
      'SQL',
      'savepoint',
      'rollback to',
      'commit',
      'commit',
      'rollback',
      'publish',
      'cursor',
    ] as const),
  ),
  writer: fc.nat(WRITERS - 1),
  room: fc.nat(ROOMS - 1),
  level: fc.constantFrom('read committed', 'repeatable read'),
})

interface Transaction {
  readonly events: { room: number; data: number }[]
  readonly savepoints: number[]
  /** How many events of each room its snapshot has, if it keeps one. */
  readonly visible: number[] | undefined
}

const ascending = (numbers: unknown[]) => [...(numbers as number[])].sort((a, b) => a - b)

describeWithDatabases('an event in a transaction', (databases) => {
  let url: string
  beforeAll(async () => {
    url = await databases.create()
    await sql(url, 'create table rows (id serial primary key, key text)')
  })

  async function room(options = {}) {
    const key = uniqueName()
    const { bus } = await node(url, { key, ...options })
    return { key, bus, follower: new Follower(bus) }
  }

  const idsOf = async (key: string) =>
    (await sql(url, 'select id from rows where key = $1 order by id', [key])).map(({ id }) => id)

  // The steps run one at a time, so a transaction that held up another would hang the test.
  it('is delivered if it commits, in commit order, and counted by the cursor from then on', async () => {
    withoutSweep()
    const pool = poolOf(url)
    const clients = await Promise.all(range(1, WRITERS).map(() => clientOf(url)))
    const property = fc.asyncProperty(fc.array(step, { maxLength: 50, size: 'max' }), async (steps) => {
      const rooms = await Promise.all(range(1, ROOMS).map(() => room({ pool })))
      const committed = rooms.map((): number[] => [])
      const open = new Map<number, Transaction>()
      try {
        for (const [data, { action, writer, room, level }] of steps.entries()) {
          const client = clients[writer] as pg.Client
          const { bus, key } = rooms[room] as (typeof rooms)[number]
          let transaction = open.get(writer)
          if (!transaction) {
            await client.query(`begin isolation level ${level}; select`)
            const visible = level === 'read committed' ? undefined : committed.map(({ length }) => length)
            transaction = { events: [], savepoints: [], visible }
            open.set(writer, transaction)
          }
          const { events, savepoints, visible } = transaction
          if (action === 'publishIn' || action === 'SQL') {
            await (action === 'SQL' ? say(client, data, key) : bus.publishIn(client, { type: 'said', data }))
            events.push({ room, data })
          } else if (action === 'savepoint') {
            await client.query('savepoint s')
            savepoints.push(events.length)
          } else if (action === 'rollback to' && savepoints.length > 0) {
            await client.query('rollback to s; release s')
            events.length = savepoints.pop() as number
          } else if (action === 'commit' || action === 'rollback') {
            await client.query(action)
            open.delete(writer)
            if (action === 'commit') for (const event of events) committed[event.room]?.push(event.data)
          } else if (action === 'publish') {
            const event = await bus.publish({ type: 'said', data })
            expect(event?.id).toBe(committed[room]?.push(data))
          } else expect(await lastIdOf(client, key)).toBe(visible?.[room] ?? committed[room]?.length)
        }
      } finally {
        for (const writer of open.keys()) await clients[writer]?.query('rollback')
      }
      for (const [at, { bus, follower }] of rooms.entries()) {
        const expected = committed[at] as number[]
        expect(await heard(follower, expected.length)).toEqual(expected)
        await bus.catchUp()
        expect([bus.lastEventId, follower.reasons]).toEqual([expected.length, []])
      }
    })
    await fc.assert(property, runs(60))
  })

  describe.each([...ISOLATION_LEVELS, 'every level'])('of eight concurrent writers under %s', (level) => {
    it('arrives exactly if its row commits, through rollbacks, savepoints and killed connections', async () => {
      withoutSweep()
      const rooms = [await room(), await room()]
      const errors: string[] = []
      const write = async (writer: number) => {
        const isolation = level === 'every level' ? ISOLATION_LEVELS[writer % 3] : level
        let client = await clientOf(url)
        const insert = async ({ key, bus }: (typeof rooms)[number]) => {
          const { rows } = await client.query('insert into rows (key) values ($1) returning id', [key])
          await bus.publishIn(client, { type: 'said', data: rows[0].id })
        }
        for (let n = 1; n <= 60; n++) {
          await client.query(`begin isolation level ${isolation}`)
          // Opposite orders, which would deadlock if keys were locked as they come.
          for (const room of writer % 2 ? rooms : [...rooms].reverse()) await insert(room)
          if (n % 3 === 0) {
            await client.query('savepoint s')
            await insert(rooms[0] as (typeof rooms)[number])
            await client.query(n % 2 ? 'rollback to s' : 'release s')
          }
          if (n % 20 === 0) {
            const { rows } = await client.query('select pg_backend_pid() as pid')
            // The commit races with the kill.
            const killer = await clientOf(url)
            await Promise.allSettled([
              killer.query('select pg_terminate_backend($1)', [rows[0].pid]),
              client.query('commit'),
            ])
            await Promise.all([killer.end(), client.end()])
            client = await clientOf(url)
          } else await client.query(n % 7 ? 'commit' : 'rollback').catch((error) => errors.push(error.code))
        }
      }
      await Promise.all(range(1, 8).map(write))

      // PostgreSQL may refuse any SERIALIZABLE commit.
      const mayFail = level === 'serializable' || level === 'every level'
      expect(errors.filter((code) => !(mayFail && code === '40001'))).toEqual([])
      for (const { key, bus, follower } of rooms) {
        const ids = await idsOf(key)
        expect(ids.length).toBeGreaterThan(200)
        expect(ascending(await heard(follower, ids.length))).toEqual(ids)
        await bus.catchUp()
        expect([bus.lastEventId, follower.reasons]).toEqual([ids.length, []])
      }
    })
  })

  it('arrives exactly if its row commits when the writing process is killed', async () => {
    const { key, bus, follower } = await room({ ringSize: 1_000_000 })
    for (const commits of [1, 10, 30]) {
      const writer = await Program.start('backends/postgres/programs/writer.ts', url, key)
      let count = 0
      writer.onMessage(() => ++count === commits && writer.kill())
      await writer.over
    }
    // A commit that was on its way has finished once its connection is gone.
    await sql(url, 'begin; lock table rows; commit')
    const ids = await idsOf(key)
    expect(ids.length).toBeGreaterThan(40)
    expect(await heard(follower, ids.length)).toEqual(ids)
    await bus.catchUp()
    expect(bus.lastEventId).toBe(ids.length)
  })

  it.each(['before', 'after'])('holds up nobody with SET CONSTRAINTS ALL IMMEDIATE %s it', async (when) => {
    const { key, bus, follower } = await room()
    const client = await clientOf(url)
    await client.query('begin')
    if (when === 'before') await client.query('set constraints all immediate')
    await say(client, 'second', key)
    if (when === 'after')
      await client.query(
        'savepoint s; set constraints all immediate; rollback to s; set constraints all immediate',
      )
    await bus.publish({ type: 'said', data: 'first' })
    await client.query('commit')
    expect(await heard(follower, 2)).toEqual(['first', 'second'])
  })

  it('holds up nobody while its commit waits for a deferred foreign key', async () => {
    const { key, follower } = await room()
    const [child, parent] = [await clientOf(url), await clientOf(url)]
    await parent.query('create table children (parent integer references rows deferrable initially deferred)')
    await parent.query('insert into rows (id) values (0)')
    await parent.query('begin; select from rows where id = 0 for update')
    await child.query('begin')
    await say(child, 'child', key)
    const committing = child.query('insert into children values (0); commit')
    const waiting =
      'select from pg_locks where not granted and pg_backend_pid() = any (pg_blocking_pids(pid))'
    await untilAsync(async () => (await parent.query(waiting)).rowCount === 1, 'the commit to wait')
    await say(parent, 'parent', key)
    await Promise.all([parent.query('commit'), committing])
    expect(await heard(follower, 2)).toEqual(['parent', 'child'])
  })

  it('may come from a deferred trigger, in any order of keys', async () => {
    const rooms = [await room(), await room()]
    await sql(
      url,
      `create table notes (key text);
      create function announce() returns trigger language plpgsql as $$
        begin perform resumable_bus.publish(new.key, 'said'); return null; end $$;
      create constraint trigger announce after insert on notes deferrable initially deferred for each row execute function announce()`,
    )
    const write = async (writer: number) => {
      const client = await clientOf(url)
      for (let n = 0; n < 50; n++) {
        await client.query('begin')
        await say(client, null, rooms[writer % 2]?.key)
        await client.query('insert into notes values ($1)', [rooms[(writer + 1) % 2]?.key])
        await client.query('commit')
      }
    }
    await Promise.all(range(1, 4).map(write))
    for (const { follower } of rooms) expect(await heard(follower, 200)).toHaveLength(200)
  })

  it('holds up only its own key if it is numbered early', async () => {
    const pool = poolOf(url, { max: 1 })
    const [stuck, other] = [await room({ pool, key: 'stuck' }), await room({ pool, key: 'other' })]
    const client = await clientOf(url)
    await client.query('begin')
    await say(client, 1, 'stuck')
    await client.query('set constraints all immediate; set constraints all immediate')
    const waiting = stuck.bus.publish({ type: 'said', data: 3 })
    expect(await other.bus.publish({ type: 'said' })).toMatchObject({ id: 1 })
    await say(client, 2, 'stuck')
    await client.query('commit')
    await waiting
    expect(await heard(stuck.follower, 3)).toEqual([1, 2, 3])
  })

  it('is delivered while triggers are off for a bulk load', async () => {
    const { key, follower } = await room()
    const client = await clientOf(url)
    await client.query('set session_replication_role = replica')
    await say(client, 'loaded', key)
    expect(await heard(follower, 1)).toEqual(['loaded'])
  })

  it.each(ISOLATION_LEVELS)(
    'may be one of thousands, to more keys than the server has locks: %s',
    async (level) => {
      const { key, follower } = await room()
      const client = await clientOf(url)
      await client.query(`begin isolation level ${level}`)
      await client.query(
        "select resumable_bus.publish($1, 'said', n::text) from generate_series(1, 5000) n",
        [key],
      )
      await client.query("select resumable_bus.publish($1 || n, 'said') from generate_series(1, 15000) n", [
        `${key}:`,
      ])
      await client.query('commit')
      expect(await heard(follower, 5000)).toEqual(range(1, 5000))
      expect(await lastIdOf(client, `${key}:15000`)).toBe(1)
    },
  )

  it.each(ISOLATION_LEVELS)('is dropped if the log has ended: %s', async (level) => {
    const { key, bus, follower } = await room()
    const client = await clientOf(url)
    await client.query(`begin isolation level ${level}`)
    expect(await bus.publishIn(client, { type: 'before the end' })).toBe(true)
    await bus.end()
    await client.query('commit')
    expect(await bus.publishIn(client, { type: 'after the end' })).toBe(false)
    await until(() => follower.isOver)
    await bus.catchUp()
    expect([follower.events, await lastIdOf(client, key)]).toEqual([[], 0])
  })

  describe('from publishIn', () => {
    it('is the same as one from publish, even after the bus has closed', async () => {
      const { key, bus, follower } = await room()
      const input = {
        type: 'said',
        data: { b: '\0\ud800\n', a: new Date(0) },
        path: '/a',
        _meta: { trace: 1 },
      }
      const event = await bus.publish(input)
      const closed = (await node(url, { key })).bus
      await closed.close()
      await closed.publishIn(await clientOf(url), input)
      await heard(follower, 2)
      expect(JSON.stringify(follower.events[1])).toBe(JSON.stringify({ ...event, id: 2 }))
    })

    it.each([
      [undefined, { code: 'invalid_event', reason: 'invalid_input' }],
      [{ type: 'two\nlines' }, { code: 'invalid_event', reason: 'invalid_type' }],
      [{ type: 'snapshot' }, { code: 'invalid_event', reason: 'reserved_type' }],
      [
        { type: 'said', data: 1n },
        { code: 'invalid_event', reason: 'not_serialisable' },
      ],
      [{ type: 'said', data: 'x'.repeat(100) }, { code: 'event_too_large' }],
    ])('rejects if it is invalid, and leaves the transaction usable: %#', async (input, error) => {
      const { bus, follower } = await room({ maxEventBytes: 100 })
      const client = await clientOf(url)
      await client.query('begin')
      await expect(bus.publishIn(client, input as never)).rejects.toMatchObject(error)
      await bus.publishIn(client, { type: 'said', data: 'valid' })
      await client.query('commit')
      expect(await heard(follower, 1)).toEqual(['valid'])
    })

    it('works with a client whose query resolves with the rows, as in TypeORM and pg-promise', async () => {
      const { bus, follower } = await room()
      const client = await clientOf(url)
      const orm = {
        query: async (text: string, values: string[]) => (await client.query(text, values)).rows as never,
      }
      expect(await bus.publishIn(orm, { type: 'said', data: 1 })).toBe(true)
      expect(await heard(follower, 1)).toEqual([1])
      await bus.end()
      expect(await bus.publishIn(orm, { type: 'said' })).toBe(false)
    })

    const send = () => expect.unreachable()
    it.each([
      ['nothing', undefined],
      ['Drizzle on MySQL', { query: {}, execute: send, rollback: send }],
      ['Drizzle with Effect', { query: {}, execute: () => ({ pipe: send }), setTransaction: send }],
      ['Knex', Object.assign(() => send(), { raw: send })],
      ['postgres.js', Object.assign(() => send(), { unsafe: send })],
      ['Prisma 8', { query: send, execute: send, orm: {} }],
      ['Sequelize', { query: send, getQueryInterface: send }],
    ])('rejects %s as a client before it sends anything', async (_, client) => {
      const { bus } = await room()
      await expect(bus.publishIn(client as never, { type: 'said' })).rejects.toMatchObject({
        name: 'TypeError',
        code: 'invalid_client',
        message: expect.stringMatching(/^client must be a client of pg.*resumable_bus\.publish/),
      })
    })
  })
})
