import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { expect, it } from 'vitest'
import type { RedisClient } from '../../../src/backends/redis/index.ts'
import { node } from '../../support/redis/bus.ts'
import { RedisCluster } from '../../support/redis/cluster.ts'
import { RedisSentinel } from '../../support/redis/sentinel.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { lazilyBound, WRAPPERS } from '../../support/wrappers.ts'

async function singleServer() {
  const { url } = await RedisServer.start()
  return { nodeRedis: () => createClient({ url }), ioRedis: () => new Redis(url, { lazyConnect: true }) }
}

describeOnRedis('a client behind a Proxy', () => {
  it.each([
    ['a server', singleServer],
    ['Sentinel', () => RedisSentinel.start()],
    ['a Cluster', () => RedisCluster.start()],
  ])('reaches %s, with either library', async (_, start) => {
    const deployment = await start()
    let id = 0
    for (const [name, wrap] of WRAPPERS) {
      for (const client of [deployment.nodeRedis(), deployment.ioRedis()]) {
        const { bus } = await node('', { client: wrap(client as RedisClient) })
        expect(await bus.publish({ type: 'said' }), name).toMatchObject({ id: ++id })
        await bus.close()
      }
    }
  })

  it('shares no connection with the client of another deployment', async () => {
    for (const sentinel of await Promise.all([RedisSentinel.start(), RedisSentinel.start()])) {
      const { bus } = await node('', { client: lazilyBound(sentinel.nodeRedis()) })
      expect(await bus.publish({ type: 'said' })).toMatchObject({ id: 1 })
    }
  })
})
