import { createClient } from 'redis'
import { describe } from 'vitest'
import { createRedisBus } from '../../src/redis/index.ts'
import { separateClient } from '../support/redis-bus.ts'
import { describeOnRedis, RedisServer } from '../support/redis-server.ts'
import { testSharing } from './rolling-deploy.ts'
import { closedAfterTest, copyFixtures, testBackend, VERSIONS } from './stored-data.ts'

describe.each(VERSIONS)('data of $version', ({ folder, stored }) => {
  describeOnRedis('in Redis', () => {
    testBackend(stored, 'redis', async () => {
      const { url } = await RedisServer.start('--dir', copyFixtures(folder))
      const client = createClient({ url })
      return async (key, options) => closedAfterTest(await createRedisBus({ client, key, ...options }))
    })
  })
})

describeOnRedis('processes of both versions on Redis', () => {
  testSharing(async () => {
    const { url } = await RedisServer.start()
    return (version, key) => version.redis.createRedisBus({ client: separateClient(url), key })
  })
})
