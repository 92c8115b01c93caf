import { createClient } from 'redis'
import { afterAll, beforeAll } from 'vitest'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { useTinyBudget } from '../support/bus/tiny-budget.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { budget } from './budget.ts'

useTinyBudget()

describeOnRedis('the memory budget on Redis', () => {
  let server: RedisServer
  let logs = 0
  beforeAll(async () => {
    server = await RedisServer.startForFile()
  })
  afterAll(() => server.end())
  budget((options) =>
    createRedisBus({ client: createClient({ url: server.url }), key: `bus:${++logs}`, ...options }),
  )
})
