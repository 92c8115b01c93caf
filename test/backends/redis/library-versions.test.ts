/* Earlier versions of the client libraries work, or are refused. */

import { Cluster, Redis } from 'ioredis-5'
import { createClient } from 'redis'
import { expect, it } from 'vitest'
import { createRedisBus } from '../../../src/backends/redis/index.ts'
import { Follower, last, publish } from '../../support/log/shared-bus.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { RedisCluster } from '../../support/redis/cluster.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'

const LAZY = { lazyConnect: true }

it('refuses redis before 6.4', async () => {
  const client = Object.assign(createClient({ socket: { path: '/nonexistent/redis.sock', tls: false } }), {
    sExpire: undefined,
  })
  await expect(createRedisBus({ client, key: KEY })).rejects.toMatchObject({
    code: 'invalid_argument',
    message: expect.stringContaining('redis 6.4 or later'),
  })
})

describeOnRedis('ioredis 5', () => {
  it('follows a single server by its announcements, also after a reconnect', async () => {
    const server = await RedisServer.start()
    const reader = await node('', { client: new Redis(server.url, LAZY), checkIntervalMs: Infinity })
    const writer = await node(server.url)
    const follower = new Follower(reader.bus)
    await follower.upTo(last(await publish(writer.bus, 1)))
    await server.call('CLIENT', 'KILL', 'TYPE', 'pubsub')
    await publish(reader.bus, 1)
    expect((await follower.upTo(last(await publish(writer.bus, 1)))).events).toHaveLength(3)
  })

  it('is refused before 5.3, which does not know that it has subscribed', async () => {
    const client = new Redis((await RedisServer.start()).url, LAZY)
    const duplicate = client.duplicate.bind(client)
    client.duplicate = (overrides) => {
      const copy = duplicate(overrides)
      const call = copy.call.bind(copy)
      return Object.assign(copy, {
        call: (name: string, args: string[]) => (name === 'ssubscribe' ? call('ping') : call(name, args)),
      })
    }
    await expect(createRedisBus({ client, key: KEY })).rejects.toMatchObject({
      code: 'backend_unsupported',
      message: expect.stringContaining('ioredis 5.3'),
    })
  })

  it('is refused on a Cluster, with either kind of client', async () => {
    const cluster = await RedisCluster.start()
    const owner = await cluster.primaryOf(KEY)
    const { url } = cluster.nodes.find((other) => other !== owner) as RedisServer
    for (const client of [new Cluster([url], LAZY), new Redis(url, LAZY)]) {
      await expect(createRedisBus({ client, key: KEY })).rejects.toMatchObject({
        code: 'backend_unsupported',
        message: expect.stringContaining('ioredis 6'),
      })
    }
  })
})
