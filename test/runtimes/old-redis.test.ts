import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { describe, expect, test } from 'vitest'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { RedisServer } from '../support/redis/server.ts'
import { runtime, SKIPPED } from './installed.ts'

describe.skipIf(SKIPPED !== undefined)('Redis 6.2', () => {
  test('is refused at once, and nothing is written to it', async () => {
    const server = await RedisServer.startWith({ binary: runtime('redis-6.2') })
    for (const client of [createClient({ url: server.url }), new Redis(server.port, { lazyConnect: true })]) {
      await expect(createRedisBus({ client, key: 'room', timeoutMs: 0 })).rejects.toMatchObject({
        code: 'backend_unsupported',
        message: expect.stringContaining('6.2'),
      })
    }
    expect(await server.call('DBSIZE')).toBe(0)
  })
})
