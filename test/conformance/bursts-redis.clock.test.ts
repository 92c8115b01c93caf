import { node, separateClient, separateIoRedis } from '../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { describeBursts, type Start } from './bursts.ts'
import { describeRoomBursts } from './room-bursts.ts'
import { describeStateBursts } from './state-bursts.ts'

describeOnRedis('Redis', () => {
  for (const [library, clientOf] of Object.entries({ redis: separateClient, ioredis: separateIoRedis })) {
    const start: Start = async () => {
      const { url } = await RedisServer.start()
      return (options) => node(url, { client: clientOf(url), ...options })
    }
    describeBursts(library, start)
    describeStateBursts(library, start)
    describeRoomBursts(library, {
      start: async () => (await RedisServer.start()).port,
      connect(port) {
        const client = clientOf(`redis://127.0.0.1:${port}`)
        return (options) => node('', { client, ...options })
      },
    })
  }
})
