import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { scripts } from '../../src/backends/redis/scripts.ts'
import { node, separateIoRedis } from '../support/redis/bus.ts'
import { meddled } from '../support/redis/client.ts'
import { RedisCluster } from '../support/redis/cluster.ts'
import { urlOfUser } from '../support/redis/history.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../support/redis/server.ts'
import { until } from '../support/until.ts'
import { countOn, holds, IMPORTED, RING_ENTRIES } from './holds.ts'
import { storedHandlers } from './stored-handlers.ts'
import { importEvents, lostHolds, type StoredSite, work } from './stored-site.ts'
import { publish } from './world.ts'

const KEY = 'room:1'

function siteOn(server: RedisServer, url = server.url): StoredSite {
  return {
    open: async (options) => (await node(url, { key: KEY, ...options })).bus,
    countStored: async () => Number(await server.call('XLEN', KEY)),
  }
}

describeOnRedis('Redis', () => {
  const server = sharedRedis()

  describe("with the manual's ACL user", () => {
    const page = readFileSync(new URL('../../docs/backends/redis.md', import.meta.url), 'utf8')
    const rules = /ACL SETUSER app on >secret (.+)/.exec(page)?.[1] as string
    const start = async () => siteOn(server(), await urlOfUser(server(), rules))
    storedHandlers(start)
    holds(start)
  })

  describe('on a Cluster, with ioredis', () => {
    const ends: (() => unknown)[] = []
    let cluster: RedisCluster
    let logs = 0

    beforeAll(async () => {
      cluster = await RedisCluster.start({ defer: (end) => ends.push(end) })
    })

    afterAll(() => Promise.all(ends.map((end) => end())))

    async function start(): Promise<StoredSite> {
      const key = `room:${++logs}`
      const { url } = cluster.nodes[0] as RedisServer
      return {
        open: async (options) => (await node('', { client: separateIoRedis(url), key, ...options })).bus,
        countStored: async () => Number(await (await cluster.primaryOf(key)).call('XLEN', key)),
      }
    }
    storedHandlers(start)
    holds(start)
  })

  // Redis has no clock that a test could set, and the real bounds would take gigabytes.
  it.each([
    ['events', '1000000', '10000'],
    ['bytes', '268435456', '450000'],
    ['time', '604800000', '-1'],
  ])('gives up a hold at its bound of %s, and tells every bus once', async (_, bound, lowered) => {
    const { sha, text } = scripts().append
    const client = meddled(server().url, (args, send) =>
      send(args[1] === sha ? ['EVAL', text.replace(bound, lowered), ...args.slice(2)] : args),
    )
    const site = siteOn(server())
    const [own, other] = [lostHolds(), lostHolds()]
    await work(await site.open({ onDiagnostic: other.onDiagnostic }))
    const { bus } = await node('', { client, key: KEY, onDiagnostic: own.onDiagnostic })
    await importEvents(bus, IMPORTED)
    await until(() => own.names.length > 0 && other.names.length > 0)
    await bus.catchUp()
    expect([await site.countStored(), own.names, other.names]).toEqual([
      RING_ENTRIES,
      ['handler:mails'],
      ['handler:mails'],
    ])
  })

  it("gives up a projection's hold at half of maxmemory, and a handler's at three quarters", async () => {
    const own = await RedisServer.start()
    const site = siteOn(own)
    const { names, onDiagnostic } = lostHolds()
    const bus = await site.open({ onDiagnostic })
    ;(await countOn(bus)).close()
    await work(bus)
    await importEvents(bus, IMPORTED, 'x'.repeat(1000))
    async function fillTo(share: number) {
      const used = Number(/used_memory:(\d+)/.exec(String(await own.call('INFO', 'memory')))?.[1])
      await own.call('CONFIG', 'SET', 'maxmemory', `${Math.round(used / share)}`)
      await bus.catchUp?.()
      return [await site.countStored(), ...names]
    }
    expect(await fillTo(0.4)).toEqual([IMPORTED])
    expect(await fillTo(0.6)).toEqual([IMPORTED, 'count'])
    expect(await fillTo(0.9)).toEqual([RING_ENTRIES, 'count', 'handler:mails'])
  })

  it.each([0, 3])(
    'holds events for a projection that is down while another runs, after %i events',
    async (before) => {
      const { open } = siteOn(server())
      const bus = await open()
      const down = await countOn(bus, 'down')
      await countOn(bus, 'running')
      await publish(bus, before)
      down.close()
      await importEvents(bus, IMPORTED)
      expect((await countOn(await open(), 'down')).value).toBe(before + IMPORTED)
    },
  )

  it('holds nothing for a projection that its successor has left behind', async () => {
    const site = siteOn(server())
    const bus = await site.open()
    const old = await countOn(bus, 'v1')
    await publish(bus, 1)
    old.close()
    await countOn(bus, 'v2')
    await importEvents(bus, IMPORTED)
    await bus.close()
    expect(await site.countStored()).toBe(RING_ENTRIES)
  })
})
