import { node, separateClient, separateIoRedis } from '../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { racing } from './racing-suite.ts'

describeOnRedis('publishing, trimming, paging and resuming on Redis', () => {
  racing(async () => {
    const { url } = await RedisServer.start()
    let clients = 0
    return {
      url,
      connect() {
        const client = (clients++ % 2 ? separateIoRedis : separateClient)(url)
        return async (key) => (await node(url, { client, key })).bus
      },
    }
  })
})
