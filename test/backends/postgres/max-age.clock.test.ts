import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { publish } from '../../support/log/shared-bus.ts'
import {
  age,
  clientOf,
  contentsOf,
  describeWithDatabases,
  HOUR,
  KEY,
  lastIdOf,
  node,
  pagedIds,
  poolOf,
  say,
  sayQueued,
  sql,
  storedIds,
} from '../../support/postgres/bus.ts'
import { untilAsync } from '../../support/until.ts'

const CLEANUP = 'select resumable_bus.cleanup()'

const countOf = async (url: string, table: string) =>
  (await sql(url, `select from resumable_bus.${table}`)).length

const storedAgeOf = async (url: string) =>
  (await sql(url, 'select max_age::text from resumable_bus.age_limits'))[0]?.max_age

describeWithDatabases('maxAgeMs on PostgreSQL', (databases) => {
  /** A log with a maximum age of an hour, which no process has open. */
  async function closedLog(ringSize?: number): Promise<string> {
    const url = await databases.create()
    await (await node(url, { maxAgeMs: HOUR, ringSize })).bus.close()
    return url
  }

  it('covers publish, publishIn and SQL, each from its own commit', async () => {
    const url = await databases.create()
    const { bus } = await node(url, { maxAgeMs: HOUR })
    const client = await clientOf(url)
    await publish(bus, 1)
    await client.query('begin')
    await bus.publishIn(client, { type: 'said' })
    await age(url, '20 minutes')
    await client.query('commit')
    await age(url, '20 minutes')
    await say(client, 3)
    for (const kept of [[2, 3], [3], []]) {
      await age(url, '20 minutes')
      expect([await pagedIds(bus), await storedIds(url)]).toEqual([kept, kept])
    }
    expect([await lastIdOf(client), await publish(bus, 1)]).toMatchObject([3, [{ id: 4 }]])
  })

  it('counts from the commit for events that get their IDs later', async () => {
    const url = await closedLog()
    await sayQueued(url, 1)
    await sayQueued(url, 2)
    await age(url, '30 minutes')
    await sayQueued(url, 3)
    await age(url, '30 minutes')
    const { bus } = await node(url, { maxAgeMs: HOUR })
    expect([await pagedIds(bus), await countOf(url, 'queued_marks')]).toEqual([[3], 0])
    await age(url, '30 minutes')
    expect(await pagedIds(bus)).toEqual([])
  })

  it.each([-48, 48])(
    "follows the server's clock if that of the process is off by %i hours",
    async (hours) => {
      const url = await databases.create()
      const { bus } = await node(url, { maxAgeMs: HOUR })
      await publish(bus, 1)
      vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + hours * HOUR })
      onTestFinished(() => void vi.useRealTimers())
      await age(url, '30 minutes')
      await publish(bus, 1)
      expect(await pagedIds(bus)).toEqual([1, 2])
      await age(url, '30 minutes')
      expect(await pagedIds(bus)).toEqual([2])
    },
  )

  it('deletes the events of a bus that nobody reads', async () => {
    const url = await databases.create()
    const { bus } = await node(url, { maxAgeMs: 200 })
    await publish(bus, 3)
    await untilAsync(async () => (await storedIds(url)).length === 0, 'the events to be deleted')
    expect([bus.lastEventId, await countOf(url, 'marks')]).toEqual([3, 0])
  })

  it('neither writes nor waits for a lock while nothing expires', async () => {
    const url = await databases.create()
    const { bus } = await node(url, { maxAgeMs: HOUR })
    const client = await clientOf(url)
    for (const kept of [[], [1]]) {
      await client.query('begin; lock resumable_bus.logs, resumable_bus.age_limits in exclusive mode')
      const before = await contentsOf(url)
      expect([await pagedIds(bus), await contentsOf(url)]).toEqual([kept, before])
      await client.query('rollback')
      await publish(bus, 1)
    }
  })

  it('is stored by the bus that opened last, and again by any bus that has one', async () => {
    const url = await databases.create()
    const { bus } = await node(url, { maxAgeMs: HOUR })
    await node(url, { maxAgeMs: 2 * HOUR }).then((other) => other.bus.close())
    expect(await storedAgeOf(url)).toBe('02:00:00')
    await publish(bus, 1)
    await bus.close()

    const plain = (await node(url)).bus
    await publish(plain, 1)
    await age(url, '3 hours')
    await sql(url, CLEANUP)
    expect([await storedAgeOf(url), await pagedIds(plain)]).toEqual([null, [1, 2]])

    const aging = (await node(url, { maxAgeMs: HOUR })).bus
    expect(await storedIds(url)).toEqual([])
    await node(url)
    await aging.catchUp()
    await plain.catchUp()
    expect(await storedAgeOf(url)).toBe('01:00:00')
  })

  it('may be centuries', async () => {
    const { bus } = await node(await databases.create(), { maxAgeMs: 1e13 })
    await publish(bus, 1)
    expect(await pagedIds(bus)).toEqual([1])
  })

  describe('records times', () => {
    it('only for events that are kept, and not beyond the life of the log', async () => {
      const url = await closedLog(50)
      await sql(
        url,
        `do $$ begin for n in 1..1100 loop perform resumable_bus.publish('room', 'said'); commit; end loop; end $$`,
      )
      // A publish trims once in 16 events.
      expect(await countOf(url, 'marks')).toBe(1100 - 3 * 16)
      const { bus } = await node(url, { maxAgeMs: HOUR, ringSize: 10 })
      expect(await countOf(url, 'marks')).toBe(1010)
      await bus.trim(1095)
      expect(await countOf(url, 'marks')).toBe(5)
      await bus.close()
      await sql(url, 'delete from resumable_bus.logs')
      expect([await countOf(url, 'marks'), await countOf(url, 'age_limits')]).toEqual([0, 0])
    })

    it('that do not apply to the next log after a TRUNCATE', async () => {
      const url = await closedLog()
      await say(poolOf(url), 'old')
      await age(url, '1 hour')
      await sql(url, `truncate resumable_bus.logs cascade; ${CLEANUP}`)
      await say(poolOf(url), 'new')
      expect(await pagedIds((await node(url, { maxAgeMs: HOUR })).bus)).toEqual([1])
    })

    it('for no log that never had the option', async () => {
      const url = await databases.create()
      await publish((await node(url)).bus, 1)
      await sayQueued(url, 2)
      expect(await contentsOf(url)).toMatchObject({ age_limits: [], marks: [], queued_marks: [] })
    })
  })

  describe('with no process, cleanup()', () => {
    it('deletes what has expired, also from an ended log or without an ID, and renews nothing', async () => {
      const url = await closedLog()
      const { bus } = await node(url, { key: 'ended', maxAgeMs: HOUR, ttlMs: HOUR })
      await publish(bus, 1)
      await bus.end()
      await bus.close()
      const expiry = () => sql(url, "select expires_at::text from resumable_bus.logs where key = 'ended'")
      await sql(url, "update resumable_bus.logs set expires_at = expires_at - interval '10 minutes'")
      const before = await expiry()
      await say(poolOf(url), 1)
      await sayQueued(url, 2)
      await age(url, '30 minutes')
      await sayQueued(url, 3)
      await age(url, '30 minutes')
      await sql(url, CLEANUP)
      expect([await storedIds(url), await storedIds(url, 'ended'), await expiry()]).toEqual([[3], [], before])

      await age(url, '30 minutes')
      await sql(url, CLEANUP)
      await say(poolOf(url), 4)
      expect(await storedIds(url)).toEqual([4])
      await age(url, '1 hour')
      await sql(url, CLEANUP)
      expect(await storedIds(url)).toEqual([])
    })

    it('reads only logs that are due, says whether there are more, and skips those that are locked', async () => {
      const url = await closedLog()
      const fill = (keys: string[]) =>
        sql(
          url,
          `select resumable_bus.sync_with_age(key, '', 0, '', 1000, null, null, '1 hour'), resumable_bus.publish(key, 'said')
          from unnest($1::text[]) as key`,
          [keys],
        )
      await fill([KEY, 'a', 'b', 'c'])
      await age(url, '1 hour')
      await fill(range(1, 300).map(String))
      await (await clientOf(url)).query("begin; select from resumable_bus.logs where key = 'room' for update")

      const client = await clientOf(url)
      const hasMore = async () => (await client.query('select resumable_bus.cleanup(2)')).rows[0].cleanup
      await client.query('begin')
      expect([await hasMore(), await hasMore()]).toEqual([true, false])
      const { rows } = await client.query(
        "select sum(seq_tup_read + idx_tup_fetch)::int as read from pg_stat_xact_user_tables where schemaname = 'resumable_bus'",
      )
      await client.query('commit')
      expect(rows[0].read).toBeLessThan(100)
      expect([await countOf(url, 'events'), await storedIds(url)]).toEqual([301, [1]])
    })
  })
})
