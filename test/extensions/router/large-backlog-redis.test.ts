import { KEY, node } from '../../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { testLargeBacklog } from './large-backlog.ts'

describeOnRedis('a large backlog on Redis', () => {
  testLargeBacklog(async () => {
    const server = await RedisServer.start()
    const cursor = () => server.call('HGET', `${KEY}:states`, 'cursor:handler:mails')
    return {
      url: server.url,
      key: KEY,
      bus: (await node(server.url)).bus,
      countStored: async () => Number(await server.call('XLEN', KEY)),
      position: async () => Number(`${await cursor()}`.split(':').at(-1)),
    }
  })
})
