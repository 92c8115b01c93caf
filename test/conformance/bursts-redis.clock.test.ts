import { node, separateClient, separateIoRedis } from '../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { describeBursts } from './bursts.ts'

describeOnRedis('Redis', () => {
  for (const [library, clientOf] of Object.entries({ redis: separateClient, ioredis: separateIoRedis })) {
    describeBursts(library, async () => {
      const { url } = await RedisServer.start()
      return (options) => node(url, { client: clientOf(url), ...options })
    })
  }
})
