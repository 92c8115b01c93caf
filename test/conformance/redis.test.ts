import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { afterAll, beforeAll, describe } from 'vitest'
import { createRedisBus, type RedisBus, type RedisClient } from '../../src/backends/redis/index.ts'
import { node, separateClient, separateIoRedis } from '../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { describeSharedLog } from './shared-log-suite.ts'
import { describeBus } from './suite.ts'

/** Of a server that runs already. Without it one is started. */
const { REDIS_URL } = process.env

const describeHere = REDIS_URL ? describe : describeOnRedis

const clients: Record<string, (url: string) => RedisClient> = {
  redis: (url) => createClient({ url }),
  ioredis: (url) => new Redis(url, { lazyConnect: true }),
}

describeHere('Redis', () => {
  let server: RedisServer | undefined
  let logs = 0

  beforeAll(async () => {
    if (!REDIS_URL) server = await RedisServer.startForFile()
  })

  afterAll(() => server?.end())

  describe.each(Object.keys(clients))('with a client of %s', (library) => {
    let client: RedisClient
    // Keeps the connections open between the tests.
    let idle: RedisBus

    beforeAll(async () => {
      client = clients[library]?.(server?.url ?? `${REDIS_URL}`) as RedisClient
      idle = await createRedisBus({ client, key: 'resumable-bus:conformance:idle', ttlMs: 1 })
    })

    afterAll(() => idle.close())

    describeBus('the bus on Redis', {
      supports: ['ring figures', 'several nodes', 'storage'],
      open: async (options) => {
        const key = `resumable-bus:conformance:${process.pid}:${++logs}`
        const shared = { client, key, ttlMs: 1, ...options }
        const buses = [await createRedisBus(shared)] as const
        const nodes = [...buses]
        return {
          bus: buses[0],
          key,
          async overwriteState(name, json, lastEventId) {
            const admin = new Redis(server?.url ?? `${REDIS_URL}`)
            await admin.hset(
              `${key}:states`,
              `cursor:${name}`,
              `${buses[0].epoch}:${lastEventId}`,
              `state:${name}`,
              json,
            )
            admin.disconnect()
          },
          another: async () => {
            const node = await createRedisBus(shared)
            nodes.push(node)
            return node
          },
          close: async () => {
            await Promise.all(nodes.map((node) => node.close({ drain: false })))
          },
        }
      },
    })
  })
})

describeOnRedis('Redis', () => {
  describeSharedLog('a server of its own, with clients of both libraries', async () => {
    const server = await RedisServer.start('--appendonly', 'yes')
    let nodes = 0
    return {
      node: (options) =>
        node(server.url, {
          client: (nodes++ % 2 ? separateIoRedis : separateClient)(server.url),
          ...options,
        }),
      async nodeWithoutNotifications(options) {
        await server.call('ACL', 'SETUSER', 'app', 'on', '>word', '~*', 'resetchannels', '+@all')
        return node(server.url.replace('//', '//app:word@'), options)
      },
      kill: () => server.kill(),
      up: () => server.up(),
      backup: () => server.backup(),
    }
  })
})
