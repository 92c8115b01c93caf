import { expect, it } from 'vitest'
import type { PostgresBus, PostgresBusOptions } from '../../../src/backends/postgres/index.ts'
import { range } from '../../support/bus/frames.ts'
import { publishTogether } from '../../support/log/shared-bus.ts'
import { age, describeWithDatabases, HOUR, KEY, node, sql, storedIds } from '../../support/postgres/bus.ts'

/** Eviction deletes keys once in this many events. */
const SWEEP_INTERVAL = 64
const CLEANUP = 'select resumable_bus.cleanup()'

/** Publishes a burst with these numbers as keys, and returns the IDs. */
function pay(bus: PostgresBus, from: number, to = from) {
  return Promise.all(
    range(from, to).map(async (n) => (await bus.publish({ type: 'paid' }, { idempotencyKey: `${n}` }))?.id),
  )
}

async function keyedIds(url: string, key = KEY): Promise<number[]> {
  const rows = await sql(url, 'select id from resumable_bus.idempotency_keys where key = $1 order by id', [
    key,
  ])
  return rows.map(({ id }) => Number(id))
}

describeWithDatabases('the rows of idempotency keys', (databases) => {
  /** Two logs with the same three keys. The other one must keep its own. */
  async function start(options: Partial<PostgresBusOptions> = {}) {
    const url = await databases.create()
    const { bus } = await node(url, options)
    for (const one of [bus, (await node(url, { key: 'other' })).bus]) await pay(one, 1, 3)
    async function expectKeyed(ids: number[]) {
      expect([await keyedIds(url), await keyedIds(url, 'other')]).toEqual([ids, [1, 2, 3]])
    }
    await expectKeyed([1, 2, 3])
    return { url, bus, expectKeyed }
  }

  it.each([{ ringSize: 10 }, { maxRingBytes: 500 }])('do not pile up under %o', async (limit) => {
    const { url, bus } = await start(limit)
    let lastId = 3
    for (const count of [1000, 1, 63, 64, 65, 7, 500, 30, 30, 30]) {
      await pay(bus, lastId + 1, lastId + count)
      lastId += count
      const [stored, keyed] = [await storedIds(url), await keyedIds(url)]
      expect(keyed.filter((id) => id >= Number(stored[0]))).toEqual(stored)
      expect(keyed.length - stored.length).toBeLessThan(SWEEP_INTERVAL)
    }
    expect(await keyedIds(url)).not.toContain(500)
  })

  it('are evicted by publishes without keys', async () => {
    const { bus, expectKeyed } = await start({ ringSize: 10 })
    await publishTogether(bus, 1100)
    await expectKeyed([])
  })

  it('are evicted by SQL while no bus is open', async () => {
    const { url, bus, expectKeyed } = await start({ ringSize: 10 })
    await bus.close()
    await sql(url, "select resumable_bus.publish($1, 'said') from generate_series(1, 1100)", [KEY])
    await expectKeyed([])
  })

  it('are deleted by trim', async () => {
    const { bus, expectKeyed } = await start()
    await bus.trim(2)
    await expectKeyed([3])
    await bus.trim()
    await expectKeyed([])
  })

  it('that outlast their evicted events do not count, and are deleted by trim', async () => {
    const { url, bus, expectKeyed } = await start({ ringSize: 10 })
    await publishTogether(bus, 1007)
    // A publish trims once in 16 events.
    await publishTogether(bus, 16)
    expect((await storedIds(url))[0]).toBe(17)
    expect(await pay(bus, 1)).toEqual([1027])
    await bus.trim(3)
    await expectKeyed([1027])
  })

  it('are deleted at maxAgeMs while no bus is open', async () => {
    const { url, bus, expectKeyed } = await start({ maxAgeMs: HOUR })
    await age(url, '30 minutes')
    await pay(bus, 4)
    await bus.close()
    for (const kept of [[4], []]) {
      await age(url, '30 minutes')
      await sql(url, CLEANUP)
      await expectKeyed(kept)
    }
  })

  it.each([
    ['is deleted', 'delete from resumable_bus.logs where key = $1'],
    ['expires', "update resumable_bus.logs set ttl = '1 hour', expires_at = now() where key = $1"],
  ])('go with a log that %s, and do not match the events of its successor', async (_, statement) => {
    const { url, bus, expectKeyed } = await start()
    await bus.close()
    await sql(url, statement, [KEY])
    await sql(url, CLEANUP)
    await expectKeyed([])
    const next = (await node(url)).bus
    await publishTogether(next, 3)
    expect(await pay(next, 1)).toEqual([4])
  })
})
