import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { describe, expect, it } from 'vitest'
import { createRedisBus, type RedisClient } from '../../src/backends/redis/index.ts'
import { TOLERANT_TIMEOUT_MS } from '../support/log/shared-bus.ts'
import { node } from '../support/redis/bus.ts'
import { RedisCluster } from '../support/redis/cluster.ts'
import { RedisSentinel } from '../support/redis/sentinel.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { untilAsync } from '../support/until.ts'
import { expectIsolation, tenantApp } from './tenants.ts'

async function startServer() {
  const server = await RedisServer.start()
  return {
    nodes: [server],
    nodeRedis: (login = {}) => createClient({ url: server.url, ...login }),
    ioRedis: (login = {}) => new Redis(server.url, { lazyConnect: true, ...login }),
  }
}

async function startCluster() {
  const cluster = await RedisCluster.start({ nodeTimeoutMs: 30_000 })
  return {
    nodes: cluster.nodes,
    nodeRedis: (defaults = {}) => cluster.nodeRedis({ defaults }),
    ioRedis: (redisOptions = {}) => cluster.ioRedis({ redisOptions }),
  }
}

async function startSentinel() {
  const sentinel = await RedisSentinel.start({ downAfterMs: 30_000 })
  return Object.assign(sentinel, { nodes: [await sentinel.primary()] })
}

/** Spares the subscriptions of sentinels, which would start a failover. */
async function disconnect(nodes: readonly RedisServer[]) {
  for (const node of nodes) {
    for (const line of await node.clients()) {
      const id = /^id=(\d+) .* ssub=1 /.exec(line)?.[1]
      if (id) await node.call('CLIENT', 'KILL', 'ID', id)
    }
  }
}

async function refusalsOf(server: RedisServer): Promise<number> {
  return Number(/WRONGPASS:count=(\d+)/.exec(String(await server.call('INFO', 'errorstats')))?.[1] ?? 0)
}

describeOnRedis('tenants behind a Proxy on Redis', () => {
  describe.each(['nodeRedis', 'ioRedis'] as const)('with %s', (library) => {
    it.each([
      ['a server', startServer],
      ['a Cluster', startCluster],
      ['Sentinel', startSentinel],
    ])('stay apart on %s', async (_, start) => {
      const [one, other] = await Promise.all([start(), start()])
      await expectIsolation<RedisClient>({
        clients: [one[library](), other[library]()],
        open: (client, key) => createRedisBus({ client, key, onDiagnostic() {} }),
        disconnect: () => disconnect([...one.nodes, ...other.nodes]),
      })
    })

    it.each([
      ['a server', startServer],
      ['a Cluster', startCluster],
    ])('take a rotated password from a later request, but not another user, on %s', async (_, start) => {
      const { nodes, [library]: create } = await start()
      async function rotate(password: string) {
        for (const server of nodes)
          await server.call('ACL', 'SETUSER', 'app', 'reset', 'on', `>${password}`, '~*', '&*', '+@all')
        return create({ username: 'app', password })
      }
      // Outside a request, the Proxy leads to another user, whose login would succeed.
      const { proxy, request } = tenantApp<RedisClient>(
        'binds',
        create({ username: 'default', password: 'any' }),
      )
      const { bus } = await request(await rotate('old'), () =>
        node('', { client: proxy, timeoutMs: TOLERANT_TIMEOUT_MS }),
      )
      const client = await rotate('new')
      await disconnect(nodes)
      // An attempt opens several connections, and the bus must have seen one attempt fail.
      await untilAsync(
        async () => (await Promise.all(nodes.map(refusalsOf))).some((count) => count > 4),
        'refused logins',
      )
      // With an ACL user per tenant, this is another tenant's request.
      const foreign = request(create({ username: 'default', password: 'any' }), () =>
        bus.publish({ type: 'said' }),
      )
      await expect(foreign).rejects.toMatchObject({ code: 'backend_unavailable' })
      expect(await request(client, () => bus.publish({ type: 'said' }))).toMatchObject({ id: 1 })
    })
  })
})
