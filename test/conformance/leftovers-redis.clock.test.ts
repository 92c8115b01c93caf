import { createClient } from 'redis'
import { it } from 'vitest'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { untilAsync } from '../support/until.ts'
import { expectRoomsLeaveNothing } from './leftovers.ts'

describeOnRedis('a process with an open bus on Redis', () => {
  it('keeps nothing of the buses that have closed, and no subscription', async () => {
    const server = await RedisServer.start()
    const client = createClient({ url: server.url })
    await expectRoomsLeaveNothing(
      (options) => createRedisBus({ client, ...options }),
      () =>
        untilAsync(
          async () => `${await server.call('PUBSUB', 'SHARDCHANNELS')}` === 'lobby',
          'one subscription',
        ),
    )
  })
})
