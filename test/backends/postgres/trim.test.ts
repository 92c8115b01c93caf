import { expect, it } from 'vitest'
import { Follower, publish, TOLERANT_TIMEOUT_MS, withoutSweep } from '../../support/log/shared-bus.ts'
import { saveState } from '../../support/log/states.ts'
import {
  describeWithDatabases,
  heard,
  KEY,
  lastIdOf,
  node,
  pagedIds,
  poolOf,
  sayQueued,
  sql,
  storedIds,
} from '../../support/postgres/bus.ts'
import { until } from '../../support/until.ts'

const statesOf = async (url: string) =>
  (await sql(url, 'select name from resumable_bus.states order by name')).map(({ name }) => name)

describeWithDatabases('trim on PostgreSQL', (databases) => {
  it('deletes the rows of its key, and notifies processes that send no safety checks', async () => {
    withoutSweep()
    const url = await databases.create()
    const [a, b, other] = [await node(url), await node(url), await node(url, { key: 'other' })]
    await publish(other.bus, 1)
    await publish(a.bus, 3)
    await a.bus.trim(2)
    expect([await storedIds(url), await storedIds(url, 'other')]).toEqual([[3], [1]])
    await until(() => b.bus.earliestAvailableId === 3)
  })

  it('keeps the cursor and the byte limit right in a log that it has emptied', async () => {
    const url = await databases.create()
    const options = { maxRingBytes: 100 }
    const { bus } = await node(url, options)
    await publish(bus, 2)
    await sayQueued(url, 3)
    await bus.trim(Infinity)
    expect([await storedIds(url), await lastIdOf(poolOf(url))]).toEqual([[], 3])

    const later = (await node(url, options)).bus
    expect([later.epoch, later.lastEventId, later.earliestAvailableId]).toEqual([bus.epoch, 3, 4])
    const follower = new Follower(later, { lastEventId: 3 })
    await publish(bus, 2)
    expect([await heard(follower, 5), follower.reasons, await pagedIds(later)]).toEqual([[0, 1], [], [4, 5]])
  })

  it('does not let a late copy of a batch store its events again', async () => {
    const url = await databases.create()
    const { bus } = await node(url)
    const append = async (batch: number, afterId: number) => {
      const text = `select resumable_bus.append($1, $2, $3, $4, 1, '{"v":1,"type":"said"}')`
      return (await sql(url, text, [KEY, bus.epoch, `sender.${batch}`, afterId]))[0]?.append
    }
    expect([await append(1, 0), await append(2, 1)]).toEqual([1, 2])
    await bus.trim(Infinity)
    expect([await append(1, 0), await append(2, 1), await storedIds(url)]).toEqual(['epoch', 2, []])
    expect(await append(3, 2)).toBe(3)
  })

  it('does not hide that an emptied log has lost events', async () => {
    const url = await databases.create()
    const { bus } = await node(url)
    const follower = new Follower(bus)
    await publish(bus, 3)
    await bus.trim()
    await sql(url, 'update resumable_bus.logs set first_id = 3, last_id = 2')
    await bus.catchUp()
    await until(() => follower.reasons.length > 0)
    expect(follower.reasons).toEqual(['epoch_reset'])
  })

  it('is refused for stored states that need the events, and deletes only those when forced', async () => {
    const url = await databases.create()
    const { bus } = await node(url, { timeoutMs: TOLERANT_TIMEOUT_MS })
    const save = (name: string, lastEventId: number) =>
      saveState(bus, name, { data: 0, lastEventId, epoch: bus.epoch })
    await publish(bus, 2)
    await save('behind', 1)
    await save('of the last epoch', 2)
    await sql(url, 'select resumable_bus.reset_epochs()')
    await publish(bus, 2)
    // As after a restore: the earlier epoch had other events beyond the inherited ones.
    await sql(url, 'update resumable_bus.states set last_event_id = 4 where last_event_id = 2')
    await save('current', 4)

    await expect(bus.trim(2)).rejects.toMatchObject({ code: 'projection_behind', names: ['behind'] })
    expect(await storedIds(url)).toEqual([1, 2, 3, 4])
    await bus.trim(2, { force: true })
    expect(await statesOf(url)).toEqual(['current', 'of the last epoch'])
    await bus.trim(4, { force: true })
    expect(await statesOf(url)).toEqual(['current'])
  })
})
