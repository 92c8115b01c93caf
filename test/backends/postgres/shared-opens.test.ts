import { expect, it } from 'vitest'
import type { PostgresBusOptions } from '../../../src/backends/postgres/index.ts'
import { range } from '../../support/bus/frames.ts'
import { publish } from '../../support/log/shared-bus.ts'
import {
  clientOf,
  contentsOf,
  describeWithDatabases,
  HOUR,
  node,
  poolOf,
  recordingPool,
  roleOn,
  sql,
} from '../../support/postgres/bus.ts'

const COUNT = 40

/** Opens the keys 1 to `COUNT` at once, in one process. */
async function openAll(url: string, options: Partial<PostgresBusOptions> = {}) {
  const { pool = poolOf(url) } = options
  const nodes = range(1, COUNT).map((n) =>
    node(url, { checkIntervalMs: Infinity, ...options, pool, key: `${n}` }),
  )
  return (await Promise.all(nodes)).map(({ bus }) => bus)
}

describeWithDatabases('opens that would wait for a connection', (databases) => {
  /** Log n has n % 3 events. */
  async function filled(options: Partial<PostgresBusOptions> = {}): Promise<string> {
    const url = await databases.create()
    for (const [at, bus] of (await openAll(url, options)).entries()) {
      await publish(bus, (at + 1) % 3)
      await bus.close()
    }
    return url
  }
  const LAST_IDS = range(1, COUNT).map((n) => n % 3)

  it.each([{}, { ttlMs: HOUR }, { maxAgeMs: HOUR, maxRingBytes: 5000 }, { readOnly: true }])(
    'share statements, for existing and missing logs: %o',
    async (options) => {
      const url = await filled(options.readOnly ? {} : options)
      await sql(url, 'delete from resumable_bus.logs where key::integer % 2 = 0')
      const { pool, traffic } = recordingPool(url)
      const buses = await openAll(url, { pool, ...options })
      expect(buses.map(({ lastEventId }) => lastEventId)).toEqual(LAST_IDS.map((id, at) => (at % 2 ? 0 : id)))
      expect(traffic.statements.filter((text) => /sync|inspect|call_group/.test(text)).length).toBeLessThan(
        10,
      )
    },
  )

  it('neither write nor lock the rows of existing logs without ttlMs', async () => {
    const url = await filled()
    const before = await contentsOf(url)
    await openAll(url)
    expect(await contentsOf(url)).toEqual(before)
  })

  it.each(['read committed', 'serializable'])(
    'store a changed retention under %s, with only USAGE',
    async (level) => {
      const url = await filled({ ttlMs: HOUR })
      const app = await roleOn(url)
      await sql(
        url,
        `grant usage on schema resumable_bus to ${app.name}; alter role ${app.name} set default_transaction_isolation = '${level}'`,
      )
      await openAll(app.url, { ringSize: 5, maxRingBytes: 5000, maxAgeMs: HOUR })
      const settings = 'select distinct max_entries, max_bytes, ttl, max_age::text'
      expect(
        await sql(url, `${settings} from resumable_bus.logs left join resumable_bus.age_limits using (key)`),
      ).toEqual([{ max_entries: 1005, max_bytes: '5000', ttl: null, max_age: '01:00:00' }])
    },
  )

  it.each([
    ['whose retention changes', '', "select pg_advisory_xact_lock(1919055219, resumable_bus.lock_of('20'))"],
    [
      'that is being deleted',
      "update resumable_bus.logs set ttl = '1 hour', expires_at = now() where key = '20'",
      "delete from resumable_bus.logs where key = '20'",
    ],
  ])('do not wait for a locked log %s', async (_, change, lock) => {
    const url = await filled()
    await sql(url, change)
    const blocker = await clientOf(url)
    await blocker.query(`begin; ${lock}`)
    const { pool, traffic } = recordingPool(url)
    const opening = range(1, COUNT).map((n) => node(url, { pool, key: `${n}`, ringSize: 5 }))
    const [locked] = opening.splice(19, 1)
    await Promise.all(opening)
    // After a group's lock timeout, each of its members would be sent alone.
    expect(
      traffic.statements.filter((text) => text.startsWith('select resumable_bus.sync')).length,
    ).toBeLessThan(15)
    await blocker.query('commit')
    await locked
  })
})
