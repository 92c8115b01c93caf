import { expect, it, onTestFinished, vi } from 'vitest'
import { createPostgresBus, POSTGRES_SCHEMA_SQL } from '../../../src/backends/postgres/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { Follower, publish } from '../../support/log/shared-bus.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import {
  age,
  contentsOf,
  describeWithDatabases,
  HOUR,
  heard,
  KEY,
  node,
  pagedIds,
  poolOf,
  recordingPool,
  roleOn,
  say,
  sayQueued,
  sql,
  storedIds,
} from '../../support/postgres/bus.ts'
import { until, untilAsync } from '../../support/until.ts'

const readOnly = true

describeWithDatabases('a read-only bus on PostgreSQL', (databases) => {
  /** Lets time pass for cleanups and checks of the schema. */
  function fakeClock(): void {
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
  }

  it('changes no row, however much there is to clean up, renew or reconfigure', async () => {
    fakeClock()
    const url = await databases.create()
    const writers = [
      await node(url, { maxAgeMs: HOUR, ttlMs: HOUR }),
      await node(url, { key: 'expired', ttlMs: HOUR }),
    ]
    for (const { bus } of writers) {
      await publish(bus, 3)
      await saveState(bus, 'count', { data: 1, lastEventId: 1, epoch: bus.epoch })
      await bus.close()
    }
    await age(url, '2 hours')
    await sayQueued(url, 1, 'queued')
    await sql(
      url,
      `select resumable_bus.reset_epochs();
      update resumable_bus.logs set expires_at = now() + case key when 'room' then interval '1 minute' else '-1 minute' end`,
    )
    const before = await contentsOf(url)

    const pool = poolOf(url)
    const open = async (options: object) => (await node(url, { pool, readOnly, ttlMs: 3000, ...options })).bus
    const all = await open({})
    const others = [{ ringSize: 1 }, { maxAgeMs: HOUR }, { key: 'expired' }, { key: 'missing' }]
    const buses = [all, ...(await Promise.all(others.map(open)))]
    vi.advanceTimersByTime(10_000)
    expect(await Promise.all(buses.map(pagedIds))).toEqual([[1, 2, 3], [3], [], [], []])
    const counting = createProjection(all, { initial: 0, reduce: (count) => count + 1, storeAs: 'count' })
    await counting.ready
    await expect(all.publishIn(pool, { type: 'said' })).rejects.toMatchObject({ code: 'read_only' })
    await Promise.all(buses.map((bus) => bus.close()))
    expect(await contentsOf(url)).toEqual(before)
    expect((await node(url)).bus).toMatchObject({ epoch: all.epoch, inheritedId: all.inheritedId })
  })

  it('follows a log from before it exists, with a role that only reads and in read-only transactions', async () => {
    const url = await databases.create()
    await sql(url, POSTGRES_SCHEMA_SQL)
    const role = await roleOn(url, 'in role pg_read_all_data')
    await sql(url, `alter role ${role.name} set default_transaction_read_only = on`)
    const { bus, reports } = await node(role.url, { readOnly, maxAgeMs: HOUR })
    const ephemeral: unknown[] = []
    const follower = new Follower(bus, { onEphemeral: ({ data }) => ephemeral.push(data) })
    const writer = (await node(url)).bus
    await publish(writer, 2)
    writer.publishEphemeral({ type: 'typing', data: 'Ann' })
    await until(() => ephemeral.length > 0)
    expect([await heard(follower, 2), bus.epoch, await loadState(bus, 'none')]).toEqual([
      [0, 1],
      writer.epoch,
      null,
    ])
    expect(reports).toMatchObject([{ type: 'state_resync_required', data: { reason: 'epoch_reset' } }])
  })

  it('shares a pool with a bus that writes, which goes on cleaning up', async () => {
    fakeClock()
    const url = await databases.create()
    await (await node(url, { key: 'other', maxAgeMs: HOUR })).bus.close()
    const pool = poolOf(url)
    await say(pool, 1, 'other')
    const reader = (await node(url, { pool, readOnly })).bus
    const writer = (await node(url, { pool })).bus
    const follower = new Follower(reader)
    await age(url, '1 hour')
    await untilAsync(async () => {
      vi.advanceTimersByTime(5000)
      await writer.catchUp()
      return (await storedIds(url, 'other')).length === 0
    }, 'the cleanup')
    await publish(writer, 1)
    await writer.close()
    await say(pool, 1)
    expect(await heard(follower, 2)).toEqual([0, 1])
  })

  it('gets an event from REPEATABLE READ once something else has given it its ID', async () => {
    const url = await databases.create()
    await (await node(url)).bus.close()
    const { bus } = await node(url, { readOnly })
    const follower = new Follower(bus)
    await sayQueued(url, 1)
    expect(await pagedIds(bus)).toEqual([])
    await sql(url, 'select resumable_bus.cleanup()')
    expect([await heard(follower, 1), follower.reasons]).toEqual([[1], []])
  })

  it('announces lost events without starting an epoch', async () => {
    const url = await databases.create()
    await sql(url, POSTGRES_SCHEMA_SQL)
    for (const data of [1, 2]) await say(poolOf(url), data)
    const { bus } = await node(url, { readOnly })
    const frames = bus.subscribe()
    await sql(url, 'delete from resumable_bus.events where id = 2; update resumable_bus.logs set last_id = 1')
    const before = await contentsOf(url)
    await bus.catchUp()
    expect((await frames.next()).value).toMatchObject({ data: { reason: 'epoch_reset' } })
    expect([bus.lastEventId, await contentsOf(url)]).toEqual([1, before])
  })

  it('is refused at once without a schema, installs none, and keeps no connection', async () => {
    const url = await databases.create()
    const { pool, traffic } = recordingPool(url)
    await expect(createPostgresBus({ pool, key: KEY, readOnly, timeoutMs: 0 })).rejects.toMatchObject({
      code: 'database_not_found',
    })
    expect(await sql(url, "select from pg_namespace where nspname = 'resumable_bus'")).toEqual([])
    await until(() => traffic.open === 0)
  })

  it('waits after a restore until something else has started new epochs', async () => {
    const url = await databases.create()
    const writer = (await node(url)).bus
    await publish(writer, 1)
    await writer.close()
    await sql(url, "update resumable_bus.settings set origin = 'elsewhere'")
    const before = await contentsOf(url)
    const { pool, traffic } = recordingPool(url)
    const opening = node(url, { pool, readOnly })
    await until(() => traffic.statements.filter((text) => text.includes('channel()')).length > 1)
    expect(await contentsOf(url)).toEqual(before)
    await sql(url, 'select resumable_bus.reset_epochs()')
    const { bus } = await opening
    expect([bus.epoch === writer.epoch, await pagedIds(bus)]).toEqual([false, [1]])
  })
})
