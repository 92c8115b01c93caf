import { type AddressInfo, connect } from 'node:net'
import { createServer } from 'node:tls'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createRedisBus, type RedisClient } from '../../../src/backends/redis/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { checkBus } from '../../../src/testing/index.ts'
import { idempotency } from '../../conformance/idempotency.ts'
import { useWorld } from '../../conformance/suite.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, publish, withoutSweep } from '../../support/log/shared-bus.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import { certificateFor } from '../../support/network/certificate.ts'
import { refusingServer } from '../../support/network/refusing-server.ts'
import { node } from '../../support/redis/bus.ts'
import { RedisCluster } from '../../support/redis/cluster.ts'
import { backdate, HOUR, retainedIds } from '../../support/redis/history.ts'
import { RoomLoad } from '../../support/redis/rooms.ts'
import { describeOnRedis, type RedisServer } from '../../support/redis/server.ts'
import { until, untilAsync } from '../../support/until.ts'

vi.setConfig({ testTimeout: 120_000 })

const keys = range(1, 12).map((n) => `room:${n}`)
const count = { initial: 0, reduce: (state: number) => state + 1, storeAs: 'count' }

function clientsOf(cluster: RedisCluster, auth = {}): RedisClient[] {
  const { url, port } = cluster.nodes[0] as RedisServer
  return [
    cluster.nodeRedis({ defaults: auth }),
    cluster.ioRedis({ redisOptions: auth }),
    createClient({ url, ...auth }),
    new Redis(port, { lazyConnect: true, ...auth }),
  ]
}

async function anotherPrimary(cluster: RedisCluster, key: string): Promise<RedisServer> {
  const owner = await cluster.primaryOf(key)
  return (await cluster.primaries()).find((primary) => primary !== owner) as RedisServer
}

/** Puts TLS in front of a node, and has it announce that port. */
async function terminateTls(server: RedisServer, pem: Buffer) {
  const proxy = createServer({ key: pem, cert: pem }, (socket) => {
    const upstream = connect(server.port, '127.0.0.1')
    socket.on('error', () => upstream.destroy()).pipe(upstream)
    upstream.on('error', () => socket.destroy()).pipe(socket)
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void proxy.close())
  const { port } = proxy.address() as AddressInfo
  await server.call('CONFIG', 'SET', 'cluster-announce-port', `${port}`)
  return { port, use: (other: Buffer) => proxy.setSecureContext({ key: other, cert: other }) }
}

describeOnRedis('Redis Cluster', () => {
  it('carries rooms on every node, with a cluster client or an ordinary one of either library', async () => {
    const cluster = await RedisCluster.start()
    const clients = clientsOf(cluster)
    for (const key of [...keys, '{user:1}:inbox', 'odd{', '🙂']) {
      const nodes = await Promise.all(clients.map((client) => node('', { client, key })))
      const followers = nodes.map(({ bus }) => new Follower(bus))
      const events = []
      for (const { bus } of nodes) events.push(...(await publish(bus, 2)))
      for (const follower of followers) expect((await follower.upTo(last(events))).events).toEqual(events)
      const onEphemeral = vi.fn()
      for (const { bus } of nodes) bus.subscribe({ onEphemeral })
      for (const { bus } of nodes) bus.publishEphemeral({ type: 'typing' })
      await until(() => onEphemeral.mock.calls.length === nodes.length ** 2)
      expect(nodes.flatMap(({ reports }) => reports)).toEqual([])
    }
    for (const primary of await cluster.primaries()) expect(await primary.call('DBSIZE')).toBeGreaterThan(0)
    let logs = 0
    const open = (options: object) =>
      createRedisBus({
        ...options,
        client: clients[logs % clients.length] as RedisClient,
        key: `check:${logs++}`,
      })
    await checkBus(open, { numRuns: 30, seed: 1, timeout: 10_000 })
  })

  it.each([1, 3])('stores states in the slot of their stream, with %d primaries', async (primaries) => {
    const clients = clientsOf(
      await RedisCluster.start({ primaries, options: ['--cluster-announce-ip', '127.0.0.1'] }),
    )
    for (const key of ['room', '{tag}room']) {
      for (const [run, client] of clients.entries()) {
        const { bus } = await node('', { client, key, ringSize: 1, ttlMs: 60_000 })
        const projection = createProjection(bus, count)
        await projection.ready
        await publish(bus, 3)
        expect(projection.value).toBe(3 * (run + 1))
        await bus.close()
      }
    }
    const { bus } = await node('', { client: clients[0] as RedisClient, key: 'odd}' })
    await expect(loadState(bus, 'count')).rejects.toMatchObject({ code: 'key_conflict' })
  })

  it('expires, trims and inspects a room that has moved, with its states', async () => {
    withoutSweep()
    const cluster = await RedisCluster.start()
    for (const [n, client] of clientsOf(cluster).entries()) {
      const key = `room:${n}`
      const { bus } = await node('', { client, key, maxAgeMs: HOUR })
      await publish(bus, 5)
      await saveState(bus, 'stale', { data: 1, lastEventId: 3, epoch: bus.epoch })
      await backdate(await cluster.primaryOf(key), 2, HOUR, key)
      await cluster.moveSlot(key, await anotherPrimary(cluster, key))
      const viewer = await node('', { client: cluster.nodeRedis(), key, readOnly: true, maxAgeMs: HOUR })
      expect([await retainedIds(viewer.bus), await retainedIds(bus)]).toEqual(Array(2).fill([3, 4, 5]))
      expect(await loadState(viewer.bus, 'stale')).toMatchObject({ data: 1 })
      await bus.trim(4, { force: true })
      await until(() => viewer.bus.earliestAvailableId === 5)
      expect(await loadState(viewer.bus, 'stale')).toBeNull()
    }
    // No hash fits this key.
    const { bus } = await node('', { client: cluster.nodeRedis(), key: 'odd}' })
    await publish(bus, 1)
    await bus.trim()
    expect(await retainedIds(bus)).toEqual([])
  })

  it('keeps the idempotency keys of a room that moves', async () => {
    const cluster = await RedisCluster.start()
    for (const [n, client] of clientsOf(cluster).entries()) {
      const key = `room:${n}`
      const { bus } = await node('', { client, key })
      const pay = async (idempotencyKey: string) =>
        (await bus.publish({ type: 'paid' }, { idempotencyKey }))?.id
      await pay('a')
      await cluster.moveSlot(key, await anotherPrimary(cluster, key), {
        whileMigrating: async () => expect([await pay('a'), await pay('b')]).toEqual([1, 2]),
      })
      expect(await Promise.all(['c', 'b', 'a'].map(pay))).toEqual([3, 2, 1])
    }
  })

  it('follows a room that only listens to its new node', async () => {
    withoutSweep()
    const cluster = await RedisCluster.start()
    const [key = ''] = keys
    const listeners = await Promise.all(clientsOf(cluster).map((client) => node('', { client, key })))
    const followers = listeners.map(({ bus }) => new Follower(bus))
    const { bus } = await node('', { client: cluster.nodeRedis(), key })
    for (let move = 0; move < 3; move++) {
      await cluster.moveSlot(key, await anotherPrimary(cluster, key), {
        whileMigrating: () => publish(bus, 1),
      })
      const event = last(await publish(bus, 1))
      for (const follower of followers) expect((await follower.upTo(event)).resyncs).toEqual([])
    }
    expect(listeners.flatMap(({ reports }) => reports)).toEqual([])
  })

  it('leaves a frozen primary once its replica has taken over', async () => {
    const cluster = await RedisCluster.start({ replicas: 1 })
    const [key = ''] = keys
    const opened = await node('', { client: cluster.nodeRedis(), key, timeoutMs: 0 })
    ;(await cluster.primaryOf(key)).pause()
    expect(last(await publish(opened.bus, 1)).id).toBe(1)
    // Waiting until the connection is given up would have reported an outage.
    expect(opened.changes).toEqual([])
  })

  it('names the missing permission for channels, without which a cluster cannot work', async () => {
    const cluster = await RedisCluster.start({ options: ['--user', 'app', 'on', '>word', '~*', '+@all'] })
    for (const client of clientsOf(cluster, { username: 'app', password: 'word' }).slice(0, 2)) {
      await expect(node('', { client })).rejects.toMatchObject({
        code: 'permission_denied',
        message: expect.stringContaining('channel'),
      })
    }
  })

  it('applies the address map and the key prefix of the client', async () => {
    const cluster = await RedisCluster.start({ primaries: 1 })
    const server = cluster.nodes[0] as RedisServer
    const { port } = await refusingServer()
    await server.call('CONFIG', 'SET', 'cluster-announce-port', `${port}`)
    const map = { [`127.0.0.1:${port}`]: { host: '127.0.0.1', port: server.port } }
    await server.call('CONFIG', 'SET', 'cluster-announce-ip', '127.0.0.1')
    const clients = [
      cluster.nodeRedis({ nodeAddressMap: map, keyPrefix: 'app:' }),
      cluster.ioRedis({ natMap: map, keyPrefix: 'app:' }),
    ]
    for (const client of clients) await publish((await node('', { client })).bus, 1)
    expect(await server.call('XLEN', 'app:bus')).toBe(2)
  })

  it('accepts a node with a certificate for the configured name or its announced IP address, and no other', async () => {
    const cluster = await RedisCluster.start({
      primaries: 2,
      options: ['--cluster-announce-ip', '127.0.0.1'],
    })
    const ca = ['DNS:localhost', 'IP:127.0.0.1', 'DNS:other.test'].map(certificateFor)
    const [forName, forAddress, forOther] = ca as [Buffer, Buffer, Buffer]
    const [owner, other] = [await cluster.primaryOf('bus'), await anotherPrimary(cluster, 'bus')]
    const [target, { port }] = [await terminateTls(owner, forName), await terminateTls(other, forName)]
    await untilAsync(
      async () => `${await other.call('CLUSTER', 'SLOTS')}`.includes(`,${target.port},`),
      'the port to be announced',
    )
    const address = { host: 'localhost', family: 4, port }
    const clients = [
      createClient({ socket: { ...address, tls: true, ca } }),
      new Redis({ ...address, tls: { ca }, lazyConnect: true }),
    ]
    for (const pem of [forName, forAddress]) {
      target.use(pem)
      for (const client of clients) await (await node('', { client })).bus.close()
    }
    target.use(forOther)
    const refused = { cause: { code: 'ERR_TLS_CERT_ALTNAME_INVALID' } }
    await Promise.all(
      clients.map((client) =>
        expect(createRedisBus({ client, key: 'bus', timeoutMs: 2000 })).rejects.toMatchObject(refused),
      ),
    )
  })

  it('follows a password that is changed in the options of a cluster client', async () => {
    const cluster = await RedisCluster.start({
      primaries: 1,
      options: ['--cluster-announce-ip', '127.0.0.1'],
    })
    const server = cluster.nodes[0] as RedisServer
    await server.call('ACL', 'SETUSER', 'app', 'on', '>old', '~*', '&*', '+@all')
    const auth = { username: 'app', password: 'old' }
    const ioRedis = cluster.ioRedis({ redisOptions: { ...auth } })
    const clients = [cluster.nodeRedis({ defaults: auth }), ioRedis]
    const nodes = await Promise.all(clients.map((client) => node('', { client })))
    for (const options of [auth, ioRedis.options.redisOptions])
      Object.assign(options ?? {}, { password: 'new' })
    await server.call('ACL', 'SETUSER', 'app', 'resetpass', '>new')
    await server.call('CLIENT', 'KILL', 'USER', 'app')
    for (const { bus } of nodes) await publish(bus, 1)
    expect(await server.call('XLEN', 'bus')).toBe(2)
  })

  it('loses nothing under load while slots move and subscriber connections drop', async () => {
    const cluster = await RedisCluster.start({ replicas: 1, nodeTimeoutMs: 5000 })
    const load = await RoomLoad.start('cluster', { ports: [(cluster.nodes[0] as RedisServer).port], keys })
    for (const key of keys.slice(0, 4)) {
      await cluster.moveSlot(key, await anotherPrimary(cluster, key), {
        whileMigrating: () => load.progress(),
      })
      await load.progress()
    }
    for (const primary of await cluster.primaries()) {
      await primary.call('CLIENT', 'KILL', 'TYPE', 'pubsub')
      await load.progress()
    }
    expect(await load.check((key) => cluster.primaryOf(key))).toEqual([])
  })

  it('has no duplicate and no silent gap under load when a primary dies, even the only one that the client names', async () => {
    const cluster = await RedisCluster.start({ replicas: 1 })
    const [key = ''] = keys
    const primary = await cluster.primaryOf(key)
    const load = await RoomLoad.start('cluster', { ports: [primary.port], keys })
    // The replica falls behind, so that acknowledged events are lost with the primary.
    await primary.call('ACL', 'SETUSER', 'default', '-psync', '-sync')
    await primary.call('CLIENT', 'KILL', 'TYPE', 'replica')
    await load.progress()
    await cluster.killPrimary(key)
    expect(await load.check((one) => cluster.primaryOf(one))).toContain(key)
  })
})

describeOnRedis('idempotencyKey on Redis Cluster', () => {
  const ends: (() => Promise<void>)[] = []
  let cluster: RedisCluster
  let logs = 0

  beforeAll(async () => {
    cluster = await RedisCluster.start({ defer: (end) => ends.push(end) })
  })

  afterAll(() => Promise.all(ends.map((end) => end())))

  describe.each(['nodeRedis', 'ioRedis'] as const)('with %s', (library) => {
    const world = useWorld({
      supports: ['several nodes', 'storage'],
      async open(options) {
        const key = `room:${++logs}`
        const another = async () => (await node('', { ...options, client: cluster[library](), key })).bus
        // `node` closes its bus after the test.
        return { bus: await another(), another, close: async () => {} }
      },
    })
    idempotency(world)
  })
})
