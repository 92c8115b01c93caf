import { describe, expect, it } from 'vitest'
import { POSTGRES_SCHEMA_SQL } from '../../../src/backends/postgres/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, publish, publishTogether } from '../../support/log/shared-bus.ts'
import { saveState } from '../../support/log/states.ts'
import { printedSql } from '../../support/manual/printed.ts'
import {
  clientOf,
  describeWithDatabases,
  heard,
  KEY,
  node,
  poolOf,
  say,
  sql,
} from '../../support/postgres/bus.ts'
import { untilAsync } from '../../support/until.ts'

const SPARE = 1000
const SAY_MANY = "select resumable_bus.publish('room', 'said', n::text) from generate_series(1, 300) n"

/** Rows that hold events, states or logs. */
async function rowsOf(url: string, table = 'events'): Promise<number> {
  return (await sql(url, `select from resumable_bus.${table}`)).length
}

const keysOf = async (url: string) =>
  (await sql(url, 'select key from resumable_bus.logs order by key')).map(({ key }) => key)

describeWithDatabases('the tables', (databases) => {
  async function installed() {
    const url = await databases.create()
    await sql(url, POSTGRES_SCHEMA_SQL)
    return { url, client: await clientOf(url) }
  }

  describe('stay within ringSize', () => {
    it('for publish and for SQL, also after the bus has closed', async () => {
      const { url, client } = await installed()
      const { bus } = await node(url, { ringSize: 10 })
      await publishTogether(bus, 1500)
      expect(await rowsOf(url)).toBe(10 + SPARE)
      await bus.close()
      await client.query(SAY_MANY)
      expect(
        await Promise.all(['events', 'pending', 'transactions'].map((table) => rowsOf(url, table))),
      ).toEqual([10 + SPARE, 0, 0])
      await node(url, { ringSize: 5 })
      expect(await rowsOf(url)).toBe(5 + SPARE)
    })

    it('for a key that no bus has opened, by default and by the settings', async () => {
      const { url, client } = await installed()
      await client.query("select resumable_bus.publish('other', 'said') from generate_series(1, 9100)")
      expect(await rowsOf(url)).toBe(8000 + SPARE)
      await client.query("delete from resumable_bus.logs where key = 'other'")
      await client.query(printedSql('backends/postgres.md', 'update resumable_bus.settings'))
      for (let n = 0; n < 5; n++) await client.query(SAY_MANY)
      expect(await rowsOf(url)).toBe(100 + SPARE)
    })

    it.each(['a bus of another key', 'cleanup()'])(
      'for a key of REPEATABLE READ writers alone, by %s',
      async (by) => {
        const { url, client } = await installed()
        await client.query('update resumable_bus.settings set ring_size = 10')
        for (let n = 0; n < 5; n++)
          await client.query(`begin isolation level repeatable read; ${SAY_MANY}; commit`)
        if (by === 'cleanup()') await client.query('select resumable_bus.cleanup()')
        else await node(url, { key: 'other' })
        await untilAsync(async () => (await rowsOf(url, 'queued')) === 0, 'the events to be numbered')
        expect(await rowsOf(url)).toBe(10 + SPARE)
      },
    )

    it.each(['read committed', 'repeatable read'])(
      'and a subscriber is told what one large transaction has pushed out: %s',
      async (level) => {
        const { url, client } = await installed()
        const { bus } = await node(url, { ringSize: 10 })
        const follower = new Follower(bus)
        await heard(follower, (await publish(bus, 3)).length)
        await client.query(`begin isolation level ${level};
        select resumable_bus.publish('room', 'said', n::text) from generate_series(4, 20000) n; commit`)
        expect((await heard(follower, 20_000)).slice(3)).toEqual(range(20_001 - 10 - SPARE, 20_000))
        expect([follower.reasons, await rowsOf(url)]).toEqual([['ring_evicted'], 10 + SPARE])
      },
    )
  })

  it('stay within maxRingBytes for SQL', async () => {
    const { url, client } = await installed()
    await node(url, { maxRingBytes: 10_000 })
    for (let n = 0; n < 30; n++) await say(client, 'x'.repeat(950))
    expect(await rowsOf(url)).toBe(10)
  })

  describe('lose a log', () => {
    it('ttlMs after its bus has closed, with its events and states, and not while it is open', async () => {
      const { url, client } = await installed()
      const pool = poolOf(url)
      await node(url, { pool, key: 'open', ttlMs: 1 })
      for (const ttlMs of [0, Infinity, Number.MAX_SAFE_INTEGER]) {
        await (await node(url, { pool, key: `forever ${ttlMs}`, ttlMs })).bus.close()
      }
      const { bus } = await node(url, { pool, ttlMs: 1 })
      await publish(bus, 3)
      await saveState(bus, 'state', { data: 1, lastEventId: 1, epoch: bus.epoch })
      await bus.close()
      await client.query("update resumable_bus.settings set ttl = '1 second'")
      await say(client, 1, 'only SQL')

      await untilAsync(async () => !(await keysOf(url)).includes(KEY), 'the log to expire')
      expect(await keysOf(url)).toEqual([
        'forever 0',
        `forever ${Number.MAX_SAFE_INTEGER}`,
        'forever Infinity',
        'open',
      ])
      expect([await rowsOf(url), await rowsOf(url, 'states')]).toEqual([0, 0])
    })

    it('of SQL writers while no process is running', async () => {
      const { url, client } = await installed()
      await client.query("update resumable_bus.settings set ttl = '1 second'")
      await client.query("select resumable_bus.publish('old ' || n, 'said') from generate_series(1, 10) n")
      await untilAsync(async () => {
        await say(client, 1)
        return (await keysOf(url)).length === 1
      }, 'the logs to expire')
      expect(await keysOf(url)).toEqual([KEY])
    })

    it.each([false, true])('that has expired when SQL publishes to it, ended: %s', async (ended) => {
      const { url, client } = await installed()
      await say(client, 'expired')
      await client.query("update resumable_bus.logs set ttl = '1 hour', expires_at = now(), ended = $1", [
        ended,
      ])
      await say(client, 'new')
      expect(await heard(new Follower((await node(url)).bus, { lastEventId: 0 }), 1)).toEqual(['new'])
    })

    it('that has ended and expired when a REPEATABLE READ transaction publishes to it', async () => {
      const { url, client } = await installed()
      await say(client, 'expired')
      await client.query("update resumable_bus.logs set ttl = '1 hour', expires_at = now(), ended = true")
      await client.query('begin isolation level repeatable read')
      await say(client, 'new')
      await client.query('commit')
      const { bus } = await node(url)
      expect([bus.lastEventId, bus.ended]).toEqual([1, false])
      expect(await heard(new Follower(bus, { lastEventId: 0 }), 1)).toEqual(['new'])
    })

    it('that has expired when a bus opens it', async () => {
      const { url, client } = await installed()
      await say(client, 1)
      await client.query("update resumable_bus.logs set ttl = '1 hour', expires_at = now()")
      expect((await node(url)).bus.lastEventId).toBe(0)
    })
  })
})
