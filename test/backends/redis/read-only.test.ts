import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { Follower, last, publish } from '../../support/log/shared-bus.ts'
import { KEY, node, separateClient, separateIoRedis } from '../../support/redis/bus.ts'
import { backdate, HOUR, retainedIds, urlOfUser } from '../../support/redis/history.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

const shared = sharedRedis()
const count = { initial: 0, reduce: (state: number) => state + 1, storeAs: 'count' }

const guide = readFileSync(new URL('../../../docs/backends/redis.md', import.meta.url), 'utf8')
const VIEWER = `${/^ACL SETUSER viewer on >secret (.*)$/m.exec(guide)?.[1]}`.replaceAll('room:', KEY)

/** Every write that changes a key, its expiry or a group counts here. */
async function changesOf(server: RedisServer): Promise<number> {
  return Number(/rdb_changes_since_last_save:(\d+)/.exec(`${await server.call('INFO')}`)?.[1])
}

describeOnRedis('a read-only bus', () => {
  describe.each([separateClient, separateIoRedis])('with $name', (clientFor) => {
    it.each([
      ['may write', '~* &* +@all'],
      ['may only read', VIEWER],
    ])('changes nothing, whatever its options, as a user who %s', async (_, rules) => {
      const server = shared()
      const writer = await node(server.url, { maxAgeMs: 2 * HOUR, ttlMs: 5 * HOUR })
      await createProjection(writer.bus, count).ready
      await publish(writer.bus, 3)
      await writer.bus.close()
      await backdate(server, 1, HOUR)
      await publish((await node(server.url)).bus, 1)
      const snapshot = async () => [
        await changesOf(server),
        await server.call('XINFO', 'STREAM', KEY, 'FULL'),
        await server.call('PEXPIRETIME', KEY),
        await server.call('PEXPIRETIME', `${KEY}:states`),
      ]
      const before = await snapshot()

      const client = clientFor(await urlOfUser(server, rules))
      await server.call('ACL', 'LOG', 'RESET')
      const options = { client, readOnly: true, ttlMs: 3000, maxAgeMs: HOUR / 2, maxRingBytes: 1000 }
      const { bus, reports } = await node('', options)
      const projection = createProjection(bus, count)
      await projection.ready
      expect([await retainedIds(bus), projection.value, reports]).toEqual([[2, 3, 4], 4, []])
      await bus.close()
      await (await node('', { ...options, key: `${KEY}:missing` })).bus.close()
      expect(await snapshot()).toEqual(before)
      expect(await server.call('ACL', 'LOG')).toEqual([])
    })

    it.each([
      ['with', VIEWER],
      ['without', `${VIEWER} resetchannels`],
    ])('follows a stream that is created later, %s Pub/Sub', async (_, rules) => {
      const client = clientFor(await urlOfUser(shared(), rules))
      const { bus } = await node('', { client, readOnly: true, checkIntervalMs: Infinity })
      const follower = new Follower(bus)
      const writer = await node(shared().url)
      await bus.catchUp()
      const events = await publish(writer.bus, 3)
      expect((await follower.upTo(last(events))).events).toEqual(events)
      await writer.bus.end()
      await until(() => follower.isOver)
    })
  })

  it('tells its subscribers of lost events, and leaves the new epoch to a writer', async () => {
    const server = shared()
    const writer = await node(server.url)
    await publish(writer.bus, 1)
    await server.call('COPY', KEY, 'backup')
    const event = last(await publish(writer.bus, 2))
    await writer.bus.close()
    const { bus } = await node(server.url, { readOnly: true })
    const subscription = bus.subscribe()
    expect(bus.lastEventId).toBe(event.id)
    await server.call('RENAME', 'backup', KEY)
    const changes = await changesOf(server)
    await bus.catchUp()
    expect((await subscription.next()).value).toMatchObject({ data: { reason: 'epoch_reset' } })
    expect([bus.lastEventId, await changesOf(server)]).toEqual([1, changes])
  })

  it('refuses a key of another program, and does not repair a stream', async () => {
    const server = shared()
    await server.call('SET', 'text', 'a')
    await server.call('XADD', 'stream', '*', 'a', 'b')
    for (const key of ['text', 'stream'])
      await expect(node(server.url, { key, readOnly: true })).rejects.toMatchObject({ code: 'key_conflict' })
    await publish((await node(server.url)).bus, 1)
    await server.call('XADD', KEY, '*', 'a', 'b')
    expect(await retainedIds((await node(server.url, { readOnly: true })).bus)).toEqual([])
    expect(await server.call('XLEN', KEY)).toBe(2)
  })

  it('reads from a replica, but not from a primary that has become one', async () => {
    const primary = await RedisServer.start()
    const events = await publish((await node(primary.url)).bus, 2)
    const replica = await primary.replica()
    const { bus, reports } = await node(replica.url, { readOnly: true })
    await new Follower(bus, { lastEventId: 0 }).upTo(last(events))
    expect(reports).toEqual([])

    const demoted = await node(primary.url, { readOnly: true, checkIntervalMs: 100 })
    demoted.bus.subscribe()
    await replica.promote()
    await primary.call('REPLICAOF', '127.0.0.1', `${replica.port}`)
    await until(() => demoted.changes.length > 0)
    expect(demoted.reports).toMatchObject([{ type: 'backend_unavailable', error: { code: 'not_primary' } }])
  })
})
