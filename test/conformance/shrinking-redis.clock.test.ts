import { createClient } from 'redis'
import { it } from 'vitest'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { expectShrinkNotice } from './shrinking.ts'

describeOnRedis('a bus without a ringSize on Redis', () => {
  it('gives notice that it shrinks a long log', async () => {
    const client = createClient({ url: (await RedisServer.start()).url })
    await expectShrinkNotice(async (options) =>
      (await import('../../src/backends/redis/index.ts')).createRedisBus({ client, ...options }),
    )
  })
})
