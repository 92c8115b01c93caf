import { describe, expect, it } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { TOLERANT_TIMEOUT_MS } from '../../support/log/shared-bus.ts'
import {
  clientOf,
  describeWithDatabases,
  HOUR,
  node,
  poolOf,
  recordingPool,
  say,
  sql,
  storedIds,
} from '../../support/postgres/bus.ts'
import { refuseWrites, setReadOnly } from '../../support/postgres/faults.ts'
import { describeOnPostgres, PostgresServer } from '../../support/postgres/server.ts'
import { until, untilAsync } from '../../support/until.ts'

/** Leaves the tables as if nobody could reach them for a day. */
const A_DAY_PASSES = `update resumable_bus.logs set expires_at = expires_at - interval '1 day';
  update resumable_bus.holds set renewed_at = renewed_at - interval '1 day', spared_until = spared_until - interval '1 day'`
const CLEANUP = 'select resumable_bus.cleanup()'

const FIRST_REQUESTS: Record<string, (url: string) => Promise<unknown>> = {
  'a cleanup': (url) => sql(url, CLEANUP),
  'SQL publishing to it': (url) => say(poolOf(url), 1),
  'SQL publishing to another key': (url) => say(poolOf(url), 1, 'other'),
  'a new bus on it': (url) => node(url, { ttlMs: HOUR }),
  'a new bus on another key': (url) => node(url, { key: 'other', ttlMs: HOUR }),
}

describeWithDatabases('an outage', (databases) => {
  describe('longer than ttlMs', () => {
    async function openRoom() {
      const url = await databases.create()
      const { bus } = await node(url, { ttlMs: HOUR })
      await bus.publish({ type: 'said' })
      return { url, bus }
    }

    it.each(Object.entries(FIRST_REQUESTS))(
      'keeps an open log through %s, repeatedly',
      async (_, request) => {
        const { url, bus } = await openRoom()
        const { epoch } = bus
        await (await node(url, { ttlMs: HOUR })).bus.close()
        await sql(url, `${A_DAY_PASSES}; ${CLEANUP}`)
        await bus.catchUp()
        await sql(url, A_DAY_PASSES)
        await request(url)
        await bus.catchUp()
        expect([bus.epoch, (await storedIds(url))[0]]).toEqual([epoch, 1])
      },
    )

    it('extends a log only once if its bus does not return', async () => {
      const { url } = await openRoom()
      await sql(url, `${A_DAY_PASSES}; ${CLEANUP}; ${A_DAY_PASSES}; ${CLEANUP}`)
      expect([await storedIds(url), await sql(url, 'select from resumable_bus.holds')]).toEqual([[], []])
    })

    it('does not extend a closed log', async () => {
      const { url, bus } = await openRoom()
      await bus.close()
      await sql(url, `${A_DAY_PASSES}; ${CLEANUP}`)
      expect(await storedIds(url)).toEqual([])
    })
  })

  it('of some logs drops no renewal of the others', async () => {
    const url = await databases.create()
    const pool = poolOf(url)
    const open = async (key: string) => (await node(url, { pool, key, ttlMs: HOUR })).bus
    const damaged = await Promise.all(range(1, 5).map((n) => open(`damaged ${n}`)))
    const [healthy] = await Promise.all([open('healthy'), open('stays open')])
    await refuseWrites(url, 'data_corrupted', 'damaged%')
    // Closing renews a log for the last time, and releases its hold.
    await Promise.all([...damaged, healthy].map((bus) => bus.close()))
    const isReleased = async () =>
      (await sql(url, "select from resumable_bus.holds where key = 'healthy'")).length === 0
    await untilAsync(isReleased, 'the renewal')
  })

  it('of writes alone lasts until they work again, which the bus finds out without storing anything', async () => {
    const url = await databases.create()
    const { pool, traffic } = recordingPool(url)
    const one = await node(url, { pool, timeoutMs: 1000 })
    const admin = await clientOf(url)
    await admin.query('begin; lock resumable_bus.events in share mode')
    await expect(one.bus.publish({ type: 'lost' })).rejects.toMatchObject({ code: 'backend_unavailable' })
    await until(() => traffic.statements.filter((text) => text.includes('check_writable')).length > 1)
    expect(one.bus.stats().backendAvailable).toBe(false)
    await admin.query('commit')
    await until(() => one.bus.stats().backendAvailable === true)
    expect([one.changes, await storedIds(url), one.bus.lastEventId]).toEqual([
      ['backend_unavailable', 'backend_available'],
      [],
      0,
    ])
  })
})

describeOnPostgres('a read-only database', () => {
  it('is still read when a renewal is due, and hides the events that it cannot delete', async () => {
    const server = await PostgresServer.start()
    const { bus } = await node(server.url, { ttlMs: HOUR, maxAgeMs: HOUR, timeoutMs: TOLERANT_TIMEOUT_MS })
    await bus.publish({ type: 'expired' })
    const admin = await clientOf(server.url)
    await setReadOnly(server, 'on')
    await admin.query(`begin read write; ${A_DAY_PASSES};
      update resumable_bus.marks set stored_at = stored_at - interval '1 day'; commit`)
    await bus.catchUp()
    expect([bus.earliestAvailableId, bus.stats().backendAvailable]).toEqual([2, true])
  })
})
