import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { describe, expect, test } from 'vitest'
import { createRedisBus } from '../../src/redis/index.ts'
import { RedisServer } from '../support/redis-server.ts'
import { runtime, SKIPPED } from './installed.ts'
import { runUnitTests } from './unit-tests.ts'

const FILES = [
  'test/conformance/redis.test.ts',
  'test/compatibility',
  ...['announcements', 'cluster', 'failover', 'hosts', 'late-batches', 'pages', 'refusals', 'sentinel'].map(
    (name) => `test/redis/${name}.test.ts`,
  ),
]

describe.skipIf(SKIPPED !== undefined)('other Redis servers', () => {
  test.each(['redis-8', 'valkey'])(
    '%s passes the tests of a server, a Cluster and Sentinel',
    { timeout: 600_000 },
    async (name) => {
      const passed = await runUnitTests(process.execPath, FILES, { REDIS_SERVER: runtime(name) })
      expect(passed.some((title) => title.startsWith('Redis Cluster'))).toBe(true)
    },
  )

  test('Redis 6.2 is refused at once, and nothing is written to it', async () => {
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
