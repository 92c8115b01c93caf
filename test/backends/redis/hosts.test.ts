import { type AddressInfo, connect, createServer } from 'node:net'
import { createClient } from 'redis'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { Follower, last, publish } from '../../support/log/shared-bus.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { KEY, node, separateClient, separateIoRedis } from '../../support/redis/bus.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()
const NO_CHECK = { checkIntervalMs: Infinity }

const without = (...commands: string[]) =>
  RedisServer.start(...commands.flatMap((name) => ['--rename-command', name, '']))

describeOnRedis('a host', () => {
  it('is not asked for maintenance handoffs, which would replace sockets unnoticed', async () => {
    let sent = ''
    const proxy = createServer((socket) => {
      const upstream = connect(shared().port, '127.0.0.1')
      socket.on('data', (bytes) => (sent += bytes))
      socket.on('error', () => upstream.destroy()).pipe(upstream)
      upstream.on('error', () => socket.destroy()).pipe(socket)
    })
    await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => void proxy.close())
    const url = `redis://127.0.0.1:${(proxy.address() as AddressInfo).port}`
    await node('', { client: createClient({ url, RESP: 3, maintNotifications: 'auto' }) })
    await node('', { client: separateIoRedis(url) })
    expect(sent).toMatch(/HELLO/)
    expect(sent).not.toMatch(/MAINT_NOTIFICATIONS/i)
  })

  it('that does not let scripts announce still has events delivered without the safety check', async () => {
    const server = await without('SPUBLISH')
    const [reader, writer] = [await node(server.url, NO_CHECK), await node(server.url)]
    const follower = new Follower(reader.bus)
    await publish(writer.bus, 1)
    // The first unannounced event starts the fallback.
    await reader.bus.catchUp()
    expect((await follower.upTo(last(await publish(writer.bus, 2)))).events).toHaveLength(3)
  })

  describe.each([separateClient, separateIoRedis])('with $name', (clientFor) => {
    it('without sharded Pub/Sub gives one warning, and delivers stored events', async () => {
      const server = await without('SPUBLISH', 'SSUBSCRIBE', 'SUNSUBSCRIBE')
      const client = clientFor(server.url)
      const nodes = [await node('', { client, ...NO_CHECK }), await node('', { client, ...NO_CHECK })]
      const followers = nodes.map(({ bus }) => new Follower(bus))
      for (const { bus } of nodes) bus.publishEphemeral({ type: 'typing' })
      const events = await publish((await node(server.url)).bus, 3)
      for (const follower of followers) expect((await follower.upTo(last(events))).events).toEqual(events)
      for (const { bus } of nodes) await bus.catchUp()
      expect(nodes.flatMap(({ reports }) => reports)).toMatchObject([
        { type: 'callback_error', error: { code: 'pubsub_unavailable' } },
      ])
    })

    it('that closes an unused connection causes no outage, and no reconnect before the next request', async () => {
      const server = shared()
      const opened = await node('', { client: clientFor(server.url), ...NO_CHECK })
      const follower = new Follower(opened.bus)
      for (const id of [1, 2]) {
        await server.call('CLIENT', 'KILL', 'TYPE', 'normal')
        expect(await server.clients()).toHaveLength(1)
        expect(last(await publish(opened.bus, 1)).id).toBe(id)
      }
      expect([follower.events.length, opened.reports]).toEqual([2, []])
    })

    it('whose address leads elsewhere when an unused connection is replaced gets both connections', async () => {
      const [old, next] = [shared(), await RedisServer.start()]
      const proxy = await chaosProxy(old.port)
      const { bus } = await node('', { client: clientFor(`redis://127.0.0.1:${proxy.port}`), ...NO_CHECK })
      proxy.target = next.port
      await old.call('CLIENT', 'KILL', 'TYPE', 'normal')
      await until(() => proxy.sockets === 2)
      await publish(bus, 1)
      expect(await next.call('PUBSUB', 'SHARDNUMSUB', KEY)).toEqual([KEY, 1])
    })

    it.each([['+@all'], ['-info']])(
      'that is demoted is refused by a bus that only reads, until its address leads to a primary: %s',
      async (rule) => {
        const old = await RedisServer.start('--user', 'app', 'on', '>word', '~*', '&*', '+@all', rule)
        const next = await old.replica()
        await next.call('ACL', 'SETUSER', 'app', 'on', '>word', '~*', '&*', '+@all')
        const proxy = await chaosProxy(old.port)
        const client = clientFor(`redis://app:word@127.0.0.1:${proxy.port}`)
        const reader = await node('', { client, checkIntervalMs: 100 })
        const follower = new Follower(reader.bus)
        await next.follow(old)
        await next.promote()
        // It cannot replicate, so its data goes stale.
        await next.call('ACL', 'SETUSER', 'default', '-psync', '-sync')
        await old.call('REPLICAOF', '127.0.0.1', `${next.port}`)
        const events = await publish((await node(next.url)).bus, 2)

        await until(() => reader.changes.length > 0)
        expect(reader.reports).toMatchObject([
          { type: 'backend_unavailable', error: { code: 'not_primary' } },
        ])
        proxy.target = next.port
        expect(await follower.upTo(last(events))).toMatchObject({ events, resyncs: [] })
      },
    )
  })

  it('that was a replica from the start can be read', async () => {
    const primary = await RedisServer.start()
    const writer = await node(primary.url)
    const reader = await node((await primary.replica()).url)
    await new Follower(reader.bus).upTo(last(await publish(writer.bus, 2)))
    await reader.bus.catchUp()
    expect(reader.reports).toEqual([])
  })
})
