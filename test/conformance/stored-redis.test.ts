import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { scripts } from '../../src/backends/redis/scripts.ts'
import { node, separateIoRedis } from '../support/redis/bus.ts'
import { meddled } from '../support/redis/client.ts'
import { RedisCluster } from '../support/redis/cluster.ts'
import { urlOfUser } from '../support/redis/history.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../support/redis/server.ts'
import { until, untilAsync } from '../support/until.ts'
import { countOn, holds, IMPORTED, RING_ENTRIES } from './holds.ts'
import { storedHandlers } from './stored-handlers.ts'
import { importEvents, lostHolds, record, type StoredSite, work } from './stored-site.ts'

const KEY = 'room:1'

function siteOn(server: RedisServer, url = server.url): StoredSite {
  return {
    open: async (options) => (await node(url, { key: KEY, ...options })).bus,
    countStored: async () => Number(await server.call('XLEN', KEY)),
  }
}

/** Lowers `maxmemory` until the server uses this share of it. */
async function fillTo(server: RedisServer, share: number): Promise<void> {
  const used = Number(/used_memory:(\d+)/.exec(String(await server.call('INFO', 'memory')))?.[1])
  await server.call('CONFIG', 'SET', 'maxmemory', `${Math.round(used / share)}`)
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
    async function fillAndCheck(share: number) {
      await fillTo(own, share)
      await bus.catchUp?.()
      return [await site.countStored(), ...names]
    }
    expect(await fillAndCheck(0.4)).toEqual([IMPORTED])
    expect(await fillAndCheck(0.6)).toEqual([IMPORTED, 'count'])
    expect(await fillAndCheck(0.9)).toEqual([RING_ENTRIES, 'count', 'handler:mails'])
  })

  it.each(['quiet', 'closed'])('gives up the hold of a %s log when memory gets short', async (state) => {
    const own = await RedisServer.start()
    const site = siteOn(own)
    const client = separateIoRedis(own.url)
    const { bus } = await node('', { client, key: KEY })
    await work(bus)
    await importEvents(bus, IMPORTED, 'x'.repeat(1000))
    if (state === 'closed') await bus.close()
    await node('', { client, key: 'other' })
    await fillTo(own, 0.9)
    await untilAsync(async () => (await site.countStored()) === RING_ENTRIES, 'the hold to end')
  })

  it("keeps a hold that fits once an abandoned name's has gone", async () => {
    const own = await RedisServer.start()
    const site = siteOn(own)
    const { names, onDiagnostic } = lostHolds()
    const bus = await site.open({ onDiagnostic })
    await work(bus, { storeAs: 'removed' })
    await importEvents(bus, 2000, 'x'.repeat(5000))
    await work(bus, { type: 'rare' })
    await importEvents(bus, IMPORTED)
    await fillTo(own, 0.8)
    await bus.catchUp?.()
    expect([await site.countStored(), names]).toEqual([IMPORTED, ['handler:removed']])
  })

  it('keeps the backlog of a running pattern when the events that a rollback has left must go', async () => {
    const own = await RedisServer.start()
    const bus = await siteOn(own).open()
    for (const type of ['rare', '*']) await work(bus, { type })
    await importEvents(bus, 2000, 'x'.repeat(5000))
    await work(bus, { type: 'rare' })
    await importEvents(bus, IMPORTED)
    await fillTo(own, 0.8)
    await bus.catchUp?.()
    const { got, errors, done } = record(bus, { type: 'rare' })
    await done()
    expect([got.length, got[0], errors]).toMatchObject([IMPORTED / 1000, 2001, [{ code: 'event_skipped' }]])
  })

  it('holds events beyond a small ring only up to a quarter of maxmemory', async () => {
    const own = await RedisServer.start()
    const site = siteOn(own)
    const bus = await site.open({ ringSize: 200 })
    await work(bus)
    await importEvents(bus, 4000, 'x'.repeat(1000))
    const counts = []
    for (const share of [0.2, 0.3]) {
      await fillTo(own, share)
      await bus.catchUp?.()
      counts.push(await site.countStored())
    }
    expect(counts).toEqual([4000, 1200])
  })

  it('holds events for a projection that is down while another runs', async () => {
    const { open } = siteOn(server())
    const bus = await open()
    ;(await countOn(bus, 'down')).close()
    await countOn(bus, 'running')
    await importEvents(bus, IMPORTED)
    expect((await countOn(await open(), 'down')).value).toBe(IMPORTED)
  })

  it.each([
    { when: 'during the import', lost: ['v1'] },
    { when: 'after the import', lost: [] },
  ])('at a third of maxmemory, gives up $lost if another projection runs $when', async ({ lost }) => {
    const own = await RedisServer.start()
    const { names, onDiagnostic } = lostHolds()
    const bus = await siteOn(own).open({ onDiagnostic })
    ;(await countOn(bus, 'v1')).close()
    if (lost.length > 0) await countOn(bus, 'v2')
    for (let part = 0; part < 3; part++) {
      await importEvents(bus, IMPORTED / 3, 'x'.repeat(1000))
      // Stores the state of v2.
      await bus.trim(0)
    }
    if (lost.length === 0) await countOn(bus, 'v2')
    await bus.trim(0)
    await fillTo(own, 0.35)
    await importEvents(bus, 200)
    await bus.catchUp?.()
    expect(names).toEqual(lost)
  })
})
