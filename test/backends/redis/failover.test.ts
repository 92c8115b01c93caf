import { expect, it, vi } from 'vitest'
import type { RedisBus } from '../../../src/backends/redis/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { rest } from '../../conformance/world.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, type Node, publish, publishTogether } from '../../support/log/shared-bus.ts'
import { type ChaosProxy, chaosProxy } from '../../support/network/chaos-proxy.ts'
import { refusingServer } from '../../support/network/refusing-server.ts'
import { KEY, node, pair } from '../../support/redis/bus.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

interface Site {
  readonly primary: RedisServer
  readonly replica: RedisServer
  readonly nodes: readonly [Node, Node]
  /** Whoever connects from now on comes to the replica. */
  moveAddress(): ChaosProxy[]
}

async function site(): Promise<Site> {
  const primary = await RedisServer.start()
  const replica = await primary.replica()
  const proxies: ChaosProxy[] = [await chaosProxy(primary.port), await chaosProxy(primary.port)]
  const [a, b] = await Promise.all(proxies.map(({ port }) => node(`redis://127.0.0.1:${port}`)))
  return {
    primary,
    replica,
    nodes: [a as Node, b as Node],
    moveAddress() {
      for (const proxy of proxies) proxy.target = replica.port
      return proxies
    },
  }
}

/** The primary dies, and everybody who comes back comes to the replica. */
async function failOver({ primary, replica, moveAddress }: Site): Promise<void> {
  await primary.kill()
  await replica.promote()
  for (const proxy of moveAddress()) proxy.cut()
}

describeOnRedis('a failover to a replica', () => {
  it.each(['the primary dies', 'no connection is closed'])(
    'that has everything loses and doubles nothing: %s',
    async (how) => {
      const place = await site()
      const { primary, replica, nodes, moveAddress } = place
      const [a, b] = nodes
      const live = nodes.map(({ bus }) => new Follower(bus))
      const before = [...(await publish(a.bus, 10)), ...(await publish(b.bus, 10))]
      await replica.follow(primary)
      if (how === 'the primary dies') await failOver(place)
      else {
        await replica.promote()
        moveAddress()
        await primary.call('REPLICAOF', '127.0.0.1', `${replica.port}`)
      }
      const after = [...(await publish(a.bus, 10)), ...(await publish(b.bus, 10))]

      expect([...before, ...after].map(({ id }) => id)).toEqual(range(1, 40))
      const resumed = nodes.map(({ bus }) => new Follower(bus, { lastEventId: 15, epoch: bus.epoch }))
      for (const follower of [...live, ...resumed]) {
        await follower.upTo(last(after))
        expect(follower.resyncs).toEqual([])
      }
      for (const { events } of live) expect(events).toEqual([...before, ...after])
      for (const { changes } of nodes) {
        expect(changes.slice(0, 2)).toEqual(['backend_unavailable', 'backend_available'])
        if (how === 'the primary dies') expect(changes).toHaveLength(2)
      }
    },
  )

  it.each([0, 3, 100])(
    'that is behind keeps what it has, and costs each live subscriber and each cursor one resync: %d more',
    async (more) => {
      const place = await site()
      const { primary, replica, nodes } = place
      const [a, b] = nodes
      const { epoch } = a.bus
      const live = [a, a, b, b].map(({ bus }) => new Follower(bus))
      const kept = await publish(a.bus, 10)
      await replica.follow(primary)
      await replica.promote()
      const before = last([...(await publish(a.bus, 5)), ...(await publish(b.bus, 5))])
      for (const follower of live) await follower.upTo(before)
      if (more > 0) {
        // A node that came to the replica before the others did.
        const { bus } = await node(replica.url)
        kept.push(...(await publish(bus, more)))
        await bus.close()
      }
      await failOver(place)

      await until(() => nodes.every(({ bus }) => bus.epoch !== epoch), 'a new epoch')
      expect(a.bus.epoch).toBe(b.bus.epoch)
      const after = [...(await publish(a.bus, 2)), ...(await publish(b.bus, 2))]
      const resumed = nodes.flatMap(({ bus }) =>
        [5, 10, 20].map((lastEventId) => new Follower(bus, { lastEventId, epoch })),
      )
      for (const follower of [...live, ...resumed]) {
        await follower.upTo(last(after))
        expect(follower.reasons).toEqual(['epoch_reset'])
        expect(follower.resyncs[0]).toMatchObject({ epoch: a.bus.epoch, earliestAvailableId: 1 })
        expect(follower.events.slice(-kept.length - after.length)).toEqual([...kept, ...after])
      }
    },
  )
})

/** Events that a stream has before it is damaged. */
const BEFORE = 10

describeOnRedis('a stream that is no longer what it was', () => {
  /** Another program's bus, put in the place of the stream in one step. */
  async function replace(server: RedisServer, key: string, count: number): Promise<void> {
    const other = `${key}:other`
    const { bus } = await node(server.url, { key: other })
    await publish(bus, count)
    await bus.close()
    await server.call('RENAME', other, key)
  }

  type Damage = (server: RedisServer, key: string, nodes: readonly [Node, Node]) => Promise<unknown>

  const damages: Record<string, Damage> = {
    deleted: (server, key) => server.call('DEL', key),
    'flushed with everything else': (server) => server.call('FLUSHALL'),
    'another one with fewer events': (server, key) => replace(server, key, 4),
    'another one with as many events': (server, key) => replace(server, key, BEFORE),
    'another one whose ids have passed the old ones': (server, key) => replace(server, key, 25),
    async 'an older copy'(server, key, nodes) {
      const other = `${key}:other`
      await server.call('COPY', key, other)
      await publish(nodes[0].bus, 3)
      await until(() => nodes.every(({ bus }) => bus.lastEventId === BEFORE + 3))
      await server.call('RENAME', other, key)
    },
  }

  const firsts: Record<string, (a: RedisBus, epoch: string) => Promise<unknown>> = {
    publishing: (a) => publish(a, 1),
    reading: (a, epoch) => until(() => a.epoch !== epoch),
  }

  async function tellsEachOnce(server: RedisServer, damage: string, first: string): Promise<void> {
    const checkIntervalMs = first === 'reading' ? 100 : undefined
    const nodes = await pair(server.url, { key: damage, checkIntervalMs })
    const [a, b] = nodes
    const { epoch } = a.bus
    const live = [a, a, b, b].map(({ bus }) => new Follower(bus))
    const told = await publish(a.bus, BEFORE)
    for (const follower of live) await follower.upTo(last(told))
    await damages[damage]?.(server, damage, nodes)
    await firsts[first]?.(a.bus, epoch)

    const [one] = [await publish(a.bus, 3), await publish(b.bus, 3)].map(last).slice(-1)
    for (const follower of live) {
      await follower.upTo(one as BusEvent)
      expect(follower.reasons).toEqual(['epoch_reset'])
      expect(follower.resyncs[0]?.epoch).toBe(a.bus.epoch)
    }
    expect(a.bus.epoch).toBe(b.bus.epoch)
    for (const { bus } of nodes) {
      for (const lastEventId of [0, 3, BEFORE, BEFORE + 3]) {
        const resumed = await new Follower(bus, { lastEventId, epoch }).upTo(one as BusEvent)
        expect(resumed.reasons).toEqual(['epoch_reset'])
        expect(resumed.events.map(({ id }) => id)).toEqual(range(1, (one as BusEvent).id))
      }
    }
    // One resync frame, and one report of it, for each.
    for (const { reports } of nodes) {
      expect(reports.filter(({ type }) => type === 'state_resync_required')).toHaveLength(2 + 4)
    }
  }

  /** All damages at once, each to a stream of its own. */
  async function withEachDamage(
    scene: (server: RedisServer, damage: string) => Promise<void>,
  ): Promise<void> {
    const flushed = await RedisServer.start()
    const scenes = Object.keys(damages).map((damage) =>
      scene(damage.startsWith('flushed') ? flushed : shared(), damage).catch((error) => {
        error.message = `${damage}: ${error.message}`
        throw error
      }),
    )
    await Promise.all(scenes)
  }

  it.each(Object.keys(firsts))(
    'is told once to each live subscriber and each old cursor, first noticed by %s',
    (first) => withEachDamage((server, damage) => tellsEachOnce(server, damage, first)),
  )

  it('is told to a cursor that comes before anybody has noticed', () =>
    withEachDamage(async (server, damage) => {
      const nodes = await pair(server.url, { key: damage })
      const [a, b] = nodes
      const { epoch } = a.bus
      await publish(a.bus, BEFORE)
      await until(() => b.bus.lastEventId === BEFORE)
      await damages[damage]?.(server, damage, nodes)
      const resumed = [a, b].flatMap(({ bus }) =>
        [2, BEFORE].map((lastEventId) => new Follower(bus, { lastEventId, epoch })),
      )
      await until(() => resumed.every(({ resyncs }) => resyncs.length > 0), 'a resync for each')
      const one = last(await publish(a.bus, 1))
      for (const follower of resumed) {
        await follower.upTo(one)
        expect(follower.reasons).toEqual(['epoch_reset'])
      }
    }))
})

describeOnRedis('a stream that somebody trims', () => {
  it.each(['XTRIM', 'XDEL of the newest'])('costs only those who had not read it: %s', async (how) => {
    const server = shared()
    const [a, b] = await pair(server.url)
    const live = [new Follower(a.bus), new Follower(b.bus)]
    const told = await publish(a.bus, BEFORE)
    for (const follower of live) await follower.upTo(last(told))
    if (how === 'XTRIM') await server.call('XTRIM', KEY, 'MINID', '0-8')
    else await server.call('XDEL', KEY, ...range(1, BEFORE).map((id) => `0-${id}`))
    const left = how === 'XTRIM' ? 8 : BEFORE + 1

    const resumed = [a, b].map(({ bus }) => new Follower(bus, { lastEventId: 2 }))
    await until(() => resumed.every(({ resyncs }) => resyncs.length > 0), 'a resync for each')
    const one = last(await publish(b.bus, 2))
    for (const follower of resumed) {
      await follower.upTo(one)
      expect(follower.resyncs).toMatchObject([
        { reason: 'ring_evicted', lastDeliveredId: 2, earliestAvailableId: left, epoch: a.bus.epoch },
      ])
    }
    for (const follower of live) {
      await follower.upTo(one)
      expect(follower.resyncs).toEqual([])
    }
  })

  it('costs a node that was cut off for longer than the stream remembers one resync for each subscriber', async () => {
    const server = shared()
    const proxy = await chaosProxy(server.port)
    const options = { ringSize: 50 }
    const a = await node(`redis://127.0.0.1:${proxy.port}`, options)
    const b = await node(server.url, options)
    const live = [new Follower(a.bus), new Follower(a.bus)]
    const connected = new Follower(b.bus)
    const before = last(await publish(a.bus, 5))
    for (const follower of live) await follower.upTo(before)

    proxy.target = (await refusingServer()).port
    proxy.cut()
    await until(() => a.changes.includes('backend_unavailable'))
    await publishTogether(b.bus, 1200)
    proxy.target = server.port
    const one = last(await publish(b.bus, 1))
    const waited = [
      new Follower(a.bus, { lastEventId: 3, epoch: a.bus.epoch }),
      new Follower(b.bus, { lastEventId: 3 }),
    ]

    for (const follower of [...live, ...waited]) {
      await follower.upTo(one)
      expect(follower.reasons).toEqual(['ring_evicted'])
    }
    await connected.upTo(one)
    expect(connected.events).toHaveLength(1206)
    expect(connected.resyncs).toEqual([])
  })

  it('does not end silently where the last events were deleted', async () => {
    const server = shared()
    const [a, b] = await pair(server.url, { checkIntervalMs: 100 })
    const live = b.bus.subscribe()
    await publish(a.bus, 2)
    await until(() => b.bus.lastEventId === 2)
    const script = `for id = 3, 5 do redis.call('XADD', KEYS[1], '0-' .. id, ARGV[1], '{"v":1,"type":"x"}') end
      redis.call('XADD', KEYS[1], '1-0', 'end', '5')
      redis.call('XDEL', KEYS[1], '0-3', '0-4', '0-5')`
    await server.call('EVAL', script, '1', KEY, a.bus.epoch)
    expect(await rest(live)).toMatchObject([1, 2, { reason: 'ring_evicted', earliestAvailableId: 6 }, 'done'])
  })
})
