import { expect, it, vi } from 'vitest'
import { range } from '../support/frames.ts'
import { RoomLoad } from '../support/redis-rooms.ts'
import { PRIMARY_NAME, RedisSentinel } from '../support/redis-sentinel.ts'
import { describeOnRedis } from '../support/redis-server.ts'
import { untilAsync } from '../support/until.ts'

vi.setConfig({ testTimeout: 120_000 })

describeOnRedis('Redis Sentinel', () => {
  it.each(['kill', 'command'] as const)(
    'has no duplicate and no silent gap under load in a failover by %s',
    async (by) => {
      const sentinel = await RedisSentinel.start()
      const ports = sentinel.sentinels.map(({ port }) => port)
      const keys = range(1, 4).map((n) => `room:${n}`)
      const load = await RoomLoad.start('sentinel', { ports, primaryName: PRIMARY_NAME, keys })
      const old = await sentinel.primary()
      const next = await sentinel.failOver(by)
      if (by === 'command') {
        // The old primary takes writes until it is demoted. Sentinel does that after several seconds.
        await load.progress()
        await old.call('REPLICAOF', '127.0.0.1', `${next.port}`)
      }
      await untilAsync(
        async () => `${await next.call('PUBSUB', 'SHARDNUMSUB', 'room:1')}` === 'room:1,2',
        'both to move',
      )
      const resynced = await load.check(async () => next)
      if (by === 'command') expect(resynced).toEqual(keys)
    },
  )
})
