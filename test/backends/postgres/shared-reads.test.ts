import pg from 'pg'
import { expect, it } from 'vitest'
import type { PostgresBus, PostgresBusOptions } from '../../../src/backends/postgres/index.ts'
import { readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { replayedIds } from '../../support/log/shared-bus.ts'
import {
  clientOf,
  describeWithDatabases,
  HOUR,
  node,
  pagedIds,
  poolOf,
  sql,
} from '../../support/postgres/bus.ts'

const COUNT = 300
const KEYS = range(1, COUNT).map(String)

const textOf = (key: string, length = 0) => `${key} "é" \\ \n 🚆`.padEnd(length, 'x')
const isGroup = ({ text }: pg.QueryConfig) => text.includes('jsonb_array_elements')
const catchUp = (buses: PostgresBus[]) => Promise.all(buses.map((bus) => bus.catchUp()))

type Send = () => Promise<pg.QueryResult>

/** Opens all rooms in one process. After that, its statements pass through `link.intercept`. */
async function openAll(url: string, options: Partial<PostgresBusOptions> = {}) {
  const link = { count: 0, intercept: (_: pg.QueryConfig, send: Send) => send() }
  class Client extends pg.Client {
    override query(config: unknown): never {
      link.count++
      return link.intercept(config as pg.QueryConfig, () => super.query(config as pg.QueryConfig)) as never
    }
  }
  const pool = poolOf(url, { Client: Client as never })
  const nodes = KEYS.map((key) => node(url, { checkIntervalMs: Infinity, ...options, pool, key }))
  const buses = (await Promise.all(nodes)).map(({ bus }) => bus)
  link.count = 0
  return { pool, buses, link }
}

/**
 * Groups race against single statements. So that a busy machine cannot decide that race, a single one replies only after the groups in
 * flight, as it would where the round trip dominates.
 */
function likeDistantServer() {
  const groups: Promise<unknown>[] = []
  return async (query: pg.QueryConfig, send: Send) => {
    const result = send()
    if (isGroup(query)) groups.push(result)
    else await result.then(() => Promise.allSettled(groups))
    return result
  }
}

describeWithDatabases('a crowd of readers', (databases) => {
  async function crowd(options: Partial<PostgresBusOptions> = {}, length = 0) {
    const url = await databases.create()
    const writers = (await openAll(url, { ...options, readOnly: false })).buses
    await Promise.all(
      writers.map((bus, at) => bus.publish({ type: 'said', data: textOf(`${at + 1}`, length) })),
    )
    await Promise.all(writers.map((bus) => bus.close()))
    const { pool, buses, link } = await openAll(url, options)
    link.intercept = likeDistantServer()
    return { url, pool, buses, link }
  }

  it.each([{}, { ttlMs: HOUR }, { maxAgeMs: HOUR, maxRingBytes: 5000 }, { readOnly: true }])(
    'shares statements to sync, replay and read history: %o',
    async (options) => {
      const { buses, link } = await crowd(options)
      await catchUp(buses)
      expect(link.count).toBeLessThan(COUNT / 2)
      for (const read of [pagedIds, (bus: PostgresBus) => replayedIds(bus, { lastEventId: 0 })]) {
        link.count = 0
        expect(await Promise.all(buses.map((bus) => read(bus)))).toEqual(KEYS.map(() => [1]))
        // Alone, each needs a sync and a read.
        expect(link.count).toBeLessThan(COUNT)
      }
    },
  )

  it.each([0, 4000, 20_000])(
    'gets its own events of %i bytes, in replies of bounded size',
    async (length) => {
      const { buses, link } = await crowd({}, length)
      const sizes: number[] = []
      link.intercept = async (_, send) => {
        const result = await send()
        sizes.push(`${result.rows}`.length)
        return result
      }
      const histories = await Promise.all(buses.map((bus) => readHistory(bus)))
      expect(histories.map(({ events }) => events[0]?.data)).toEqual(KEYS.map((key) => textOf(key, length)))
      expect(Math.max(...sizes)).toBeLessThan(80_000)
    },
  )

  it('still renews, numbers and resets the logs that need it', async () => {
    const { url, buses } = await crowd({ ttlMs: HOUR })
    const epochs = buses.map(({ epoch }) => epoch)
    await sql(
      url,
      `set search_path = resumable_bus;
      update logs set expires_at = now() + '5 minutes' where key = '250';
      insert into queued (key, body) select key, body from events where key = '260';
      update events set dedup_key = 'another' where key = '270';
      delete from logs where key = '280'`,
    )
    await catchUp(buses)
    expect(
      await sql(url, "select key from resumable_bus.logs where expires_at < now() + '30 minutes'"),
    ).toEqual([])
    expect(KEYS.filter((_, at) => buses[at]?.lastEventId === 2)).toEqual(['260'])
    expect(KEYS.filter((_, at) => buses[at]?.epoch !== epochs[at])).toEqual(['270', '280'])
  })

  it("asks for no lock that a publisher holds, although the log has another process's retention", async () => {
    const { url, buses } = await crowd()
    await sql(url, "update resumable_bus.logs set max_entries = 2000 where key = '100'")
    const publisher = await clientOf(url)
    await publisher.query("begin; select pg_advisory_xact_lock(1919055219, resumable_bus.lock_of('100'))")
    // A session's advisory lock outlasts the rollback of a read-only subtransaction, and so records the call.
    await sql(
      url,
      `alter function resumable_bus.lock_log rename to real_lock_log;
      create function resumable_bus.lock_log(log_key text) returns resumable_bus.logs language plpgsql as
        'begin perform pg_advisory_lock_shared(7, 7); return resumable_bus.real_lock_log(log_key); end'`,
    )
    await catchUp(buses)
    expect(await sql(url, "select from pg_locks where locktype = 'advisory' and classid = 7")).toEqual([])
  })

  it.each([false, true])('reads and opens while its groups get no reply, readOnly: %s', async (readOnly) => {
    const { url, pool, buses, link } = await crowd({ readOnly })
    const lost: string[] = []
    link.intercept = (query, send) =>
      isGroup(query) ? new Promise(() => lost.push(JSON.parse(query.values?.[0])[0][0])) : send()
    expect(await Promise.all(buses.map(pagedIds))).toEqual(KEYS.map(() => [1]))
    expect(lost).toContain(readOnly ? 'inspect' : 'sync_with_age')
    expect((await node(url, { pool, readOnly, key: '1' })).bus.lastEventId).toBe(1)
  })
})
