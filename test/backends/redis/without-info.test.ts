/* Held events on a server that allows no INFO in scripts, such as Redis Cloud. */

import { expect, it } from 'vitest'
import { countOn, IMPORTED, RING_ENTRIES } from '../../conformance/holds.ts'
import { importEvents, work } from '../../conformance/stored-site.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { urlOfUser } from '../../support/redis/history.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { untilAsync } from '../../support/until.ts'

const KILOBYTE = 'x'.repeat(1000)

async function start() {
  const server = await RedisServer.start()
  async function fillUp(): Promise<void> {
    const used = Number(/used_memory:(\d+)/.exec(String(await server.call('INFO', 'memory')))?.[1])
    await server.call('CONFIG', 'SET', 'maxmemory', `${used - 1_500_000}`)
  }
  const url = await urlOfUser(server, '~* &* +@all -info')
  return { url, fillUp, countStored: async () => Number(await server.call('XLEN', KEY)) }
}

describeOnRedis('without INFO, a log', () => {
  async function withBacklog(meddle: Parameters<typeof meddled>[1] = (args, send) => send(args)) {
    const site = await start()
    const { bus } = await node('', { client: meddled(site.url, meddle) })
    await work(bus)
    await importEvents(bus, IMPORTED + 4000, KILOBYTE)
    expect(await site.countStored()).toBe(IMPORTED + 4000)
    await site.fillUp()
    return { ...site, bus }
  }

  it('gives up its hold when the server refuses a publish', async () => {
    const { bus, countStored } = await withBacklog(async (args, send) =>
      operationOf(args) === 'release' ? 1 : send(args),
    )
    await bus.publish({ type: 'usual' })
    expect(await countStored()).toBe(RING_ENTRIES)
  })

  it('gives it up without a publish too', async () => {
    const { countStored } = await withBacklog()
    await untilAsync(async () => (await countStored()) === RING_ENTRIES, 'the hold to end')
  })

  it('holds only 8 MiB for a projection that is far behind another', async () => {
    const { url, countStored } = await start()
    const { bus } = await node(url)
    ;(await countOn(bus, 'v1')).close()
    await countOn(bus, 'v2')
    for (let part = 0; part < 3; part++) {
      await importEvents(bus, IMPORTED / 3, KILOBYTE)
      // Stores the state of v2.
      await bus.trim(0)
    }
    expect(await countStored()).toBe(RING_ENTRIES)
  })

  it('holds only 8 MiB beyond a small ring', async () => {
    const { url, countStored } = await start()
    const { bus } = await node(url, { ringSize: 200 })
    await work(bus)
    const counts = []
    for (let part = 0; part < 2; part++) {
      await importEvents(bus, 5000, KILOBYTE)
      counts.push(await countStored())
    }
    expect(counts).toEqual([5000, 1200])
  })
})
