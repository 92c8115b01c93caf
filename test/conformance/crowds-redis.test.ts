import { it, vi } from 'vitest'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { node, separateClient } from '../support/redis/bus.ts'
import { meddled, operationOf } from '../support/redis/client.ts'
import { RedisCluster } from '../support/redis/cluster.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { expectCheapOutage, resumeWithTheOpeningSync } from './crowds.ts'

const timeout = 180_000
const FULL = ['CONFIG SET maxmemory 1', 'CONFIG SET maxmemory 0'] as const

/** Counts refused commands too. */
function commandsIn(stats: string): number {
  return [...stats.matchAll(/calls=(\d+)/g)].reduce((sum, [, count]) => sum + Number(count), 0)
}

describeOnRedis('1,000 idle buses share their recovery work', () => {
  it.each([
    ['Redis is full', ...FULL],
    ['a Cluster is full', ...FULL],
    [
      'a Cluster refuses subscriptions',
      'ACL SETUSER default resetchannels',
      'ACL SETUSER default allchannels',
    ],
  ])('while %s', { timeout }, async (fault, failure, remedy) => {
    const cluster = fault.includes('Cluster') ? await RedisCluster.start() : undefined
    const servers = (await cluster?.primaries()) ?? [await RedisServer.start()]
    const client = cluster?.nodeRedis() ?? separateClient((servers[0] as RedisServer).url)
    const callAll = (command: string) =>
      Promise.all(servers.map((server) => server.call(...command.split(' '))))
    await expectCheapOutage({
      open: (options) => createRedisBus({ client, ...options }),
      work: async () => commandsIn(String(await callAll('INFO commandstats'))) / servers.length,
      fail: () => callAll(failure),
      repair: () => callAll(remedy),
    })
  })

  it('while Redis is down', { timeout }, async () => {
    const server = await RedisServer.start()
    const client = separateClient(server.url)
    const connections = vi.spyOn(client, 'duplicate')
    await expectCheapOutage({
      open: (options) => createRedisBus({ client, ...options }),
      work: () => connections.mock.calls.length,
      fail: () => server.kill(),
      repair: () => server.up(),
    })
  })
})

describeOnRedis('a bus that was just opened', () =>
  resumeWithTheOpeningSync(async () => {
    let syncs = 0
    const client = meddled((await RedisServer.start()).url, (args, send) => {
      if (operationOf(args) === 'sync') syncs++
      return send(args)
    })
    return {
      open: async () => (await node('', { client, checkIntervalMs: 3_600_000 })).bus,
      syncs: () => syncs,
    }
  }),
)
