import { it } from 'vitest'
import { node } from '../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { retryThroughFaults } from './retrying.ts'

describeOnRedis('publishers that retry on Redis', () => {
  it('store each key once through kills and dropped connections', { timeout: 180_000 }, async () => {
    const { url } = await RedisServer.start()
    const { bus } = await node(url, { key: 'payments' })
    await retryThroughFaults(bus, url, ['redis', 'ioredis', 'ioredis'])
  })
})
