import { expect, it, vi } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, publish } from '../../support/log/shared-bus.ts'
import { node } from '../../support/redis/bus.ts'
import { backdate, HOUR, retainedIds } from '../../support/redis/history.ts'
import { RoomLoad } from '../../support/redis/rooms.ts'
import { PRIMARY_NAME, RedisSentinel } from '../../support/redis/sentinel.ts'
import { describeOnRedis, type RedisServer } from '../../support/redis/server.ts'
import { untilAsync } from '../../support/until.ts'

vi.setConfig({ testTimeout: 120_000 })

describeOnRedis('Redis Sentinel', () => {
  it.each(['kill', 'command'] as const)(
    'has no duplicate and no silent gap under load in a failover by %s',
    async (by) => {
      const sentinel = await RedisSentinel.start()
      const ports = sentinel.sentinels.map(({ port }) => port)
      const keys = range(1, 4).map((n) => `room:${n}`)
      const load = await RoomLoad.start('sentinel', { ports, primaryName: PRIMARY_NAME, keys })
      const next = await sentinel.failOver(by)
      await untilAsync(
        async () => `${await next.call('PUBSUB', 'SHARDNUMSUB', 'room:1')}` === 'room:1,2',
        'both to move',
      )
      const resynced = await load.check(async () => next)
      if (by === 'command') expect(resynced).toEqual(keys)
    },
  )

  it('keeps a trim and the times of events through a failover', async () => {
    const group = await RedisSentinel.start({ sentinels: 1 })
    const [old, next] = group.servers as [RedisServer, RedisServer]
    const { bus } = await node('', { client: group.nodeRedis(), maxAgeMs: 2 * HOUR })
    const viewer = await node('', { client: group.ioRedis(), readOnly: true })
    await publish(bus, 4)
    await bus.trim(1)
    await backdate(old, 2, HOUR)
    await next.follow(old)
    await group.failOver('kill')
    expect(await retainedIds(viewer.bus)).toEqual([2, 3, 4])
    await node('', { client: group.nodeRedis(), maxAgeMs: HOUR / 2 })
    expect([await retainedIds(viewer.bus), await retainedIds(bus)]).toEqual(Array(2).fill([3, 4]))
  })

  it('is followed in a planned failover before the old primary is demoted, with one reconnect', async () => {
    const group = await RedisSentinel.start({ sentinels: 1 })
    const [old, next] = group.servers as [RedisServer, RedisServer]
    const [sentinel] = group.sentinels as [RedisServer]
    const clients = [group.nodeRedis(), group.ioRedis()]
    const nodes = await Promise.all(clients.map((client) => node('', { client, checkIntervalMs: Infinity })))
    const followers = nodes.map(({ bus }) => new Follower(bus))
    await next.follow(old)
    await untilAsync(
      async () => String(await sentinel.call('CLIENT', 'LIST')).match(/ p?sub=[1-9]/g)?.length === 2,
      'both to listen to the sentinel',
    )
    // The old primary stays one, and keeps its clients.
    await old.call('ACL', 'SETUSER', 'default', '-slaveof', '-replicaof', '-client|kill')
    await untilAsync(
      () => sentinel.call('SENTINEL', 'FAILOVER', PRIMARY_NAME).then(Boolean, () => false),
      'a failover',
    )
    // The sentinel disconnects every client of the server that it promotes, perhaps including this one.
    await untilAsync(
      async () => `${await next.call('PUBSUB', 'SHARDNUMSUB', 'bus').catch(String)}` === 'bus,2',
      'both to move',
    )

    const events = []
    for (const { bus } of nodes) events.push(...(await publish(bus, 1)))
    for (const follower of followers) expect((await follower.upTo(last(events))).events).toEqual(events)
    expect([await next.call('XLEN', 'bus'), await old.call('XLEN', 'bus')]).toEqual([2, 0])
    for (const { bus, changes } of nodes) {
      expect(changes).toEqual(['backend_unavailable', 'backend_available'])
      await bus.close()
    }
    await untilAsync(async () => (await sentinel.clients()).length === 0, 'both to leave the sentinel')
  })
})
