import { inspect } from 'node:util'
import { Cluster, Redis, ReplyError } from 'ioredis'
import { createClient, createCluster, createSentinel, ErrorReply } from 'redis'
import { describe, expect, it } from 'vitest'
import { createRedisBus, type RedisClient } from '../../../src/backends/redis/index.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

const SECRET = 'top-secret'
const host = '127.0.0.1'
/** A regular expression ends a line at the first character, and Redis does not escape the second. */
const password = `\u2028'${SECRET}`

const printed = (value: unknown) => inspect(value, { depth: Infinity, showHidden: true })
const without = (...commands: string[]) => commands.flatMap((name) => ['--rename-command', name, ''])

const clientsOf = (socket: { host: string; port: number }): Record<string, RedisClient> => ({
  redis: createClient({ socket, password }),
  'redis with RESP2': createClient({ socket, password, RESP: 2 }),
  'redis cluster': createCluster({ rootNodes: [{ socket }], defaults: { password } }),
  'redis sentinel': createSentinel({
    name: 'main',
    sentinelRootNodes: [socket],
    sentinelClientOptions: { password },
  }),
  ioredis: new Redis({ ...socket, password, lazyConnect: true }),
  'ioredis cluster': new Cluster([socket], { lazyConnect: true, redisOptions: { password } }),
  'ioredis sentinel': new Redis({
    name: 'main',
    sentinels: [socket],
    sentinelPassword: password,
    lazyConnect: true,
  }),
})

describeOnRedis('an error of Redis', () => {
  it.each([
    ['lacks HELLO and AUTH', without('HELLO', 'AUTH'), /ERR unknown command '(hello|auth)'/i],
    ['has another password', ['--requirepass', 'other'], /WRONGPASS/],
  ])('has no password if the server %s', async (_, settings, reason) => {
    const { port } = await RedisServer.start(...settings)
    await Promise.all(
      Object.entries(clientsOf({ host, port })).map(async ([name, client]) => {
        const error = await createRedisBus({ client, key: KEY, timeoutMs: 3000 }).catch((error) => error)
        expect(printed(error), name).not.toContain(SECRET)
        expect(error.message, name).toMatch(reason)
      }),
    )
  })

  describe.each([
    ['redis', (port: number) => createClient({ socket: { host, port } }), ErrorReply],
    ['ioredis', (port: number) => new Redis({ host, port, lazyConnect: true }), ReplyError],
  ])('with %s', (_, clientAt, errorClass) => {
    it('has no ephemeral event, but its class and first words', async () => {
      const { port } = await RedisServer.start(...without('SPUBLISH'))
      const { bus, reports } = await node('', { client: clientAt(port) })
      bus.publishEphemeral({ type: 'typing', data: password })
      await until(() => /ERR unknown command 'spublish'/i.test(printed(reports)))
      expect(reports.at(-1)).toMatchObject({
        error: { code: 'backend_unsupported', cause: expect.any(errorClass) },
      })
      expect(printed(reports)).not.toContain(SECRET)
    })

    it('has no event that was refused', async () => {
      const server = await RedisServer.start()
      const { bus } = await node('', { client: clientAt(server.port) })
      await server.call('SET', KEY, 'text')
      const error = await bus.publish({ type: 'said', data: password }).catch((error) => error)
      expect(error).toMatchObject({ code: 'key_conflict', cause: expect.any(errorClass) })
      expect(printed(error)).not.toContain(SECRET)
    })
  })
})
