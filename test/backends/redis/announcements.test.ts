import { createClient } from 'redis'
import { expect, it, vi } from 'vitest'
import type { BusEvent } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, type Node, publish, withoutSweep } from '../../support/log/shared-bus.ts'
import { KEY, node, pair, separateClient, separateIoRedis } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, type RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

const shared = sharedRedis()

/** A bus whose commands are recorded, and which can be made to miss announcements. */
async function observed(server: RedisServer, checkIntervalMs?: number) {
  const seen = { operations: [] as string[], hears: true, missed: 0 }
  const hears = () => {
    if (!seen.hears) seen.missed++
    return seen.hears
  }
  const record = (args: readonly string[], send: (args: readonly string[]) => Promise<unknown>) => {
    if (args[0] !== 'ping') seen.operations.push(operationOf(args))
    return send(args)
  }
  const { bus } = await node(server.url, { client: meddled(server.url, record, hears), checkIntervalMs })
  seen.operations.length = 0
  return Object.assign(seen, { bus, follower: new Follower(bus) })
}

describeOnRedis('announcements', () => {
  it('bring events without a read, and a publish is one command', async () => {
    withoutSweep()
    const [writer, reader] = [await observed(shared()), await observed(shared())]
    const events = await publish(writer.bus, 20)
    expect((await reader.follower.upTo(last(events))).events).toEqual(events)
    expect([writer.operations, reader.operations]).toEqual([Array(20).fill('append'), []])
  })

  it('that are lost are made up for by the next one', async () => {
    withoutSweep()
    const reader = await observed(shared())
    const witness = await observed(shared())
    reader.hears = false
    const lost = await publish(witness.bus, 3)
    await until(() => reader.missed === lost.length)
    reader.hears = true
    const next = await publish(witness.bus, 1)
    expect((await reader.follower.upTo(last(next))).events).toEqual([...lost, ...next])
  })

  it('that are lost delay the last event of a room and its end, and lose neither', async () => {
    const reader = await observed(shared(), 100)
    reader.hears = false
    const { bus } = await node(shared().url)
    const events = await publish(bus, 1)
    await bus.end()
    await reader.follower.over
    expect(reader.follower.events).toEqual(events)
  })

  it.each([separateClient, separateIoRedis])(
    'reach a room that is reopened while it is being closed',
    async (clientFor) => {
      withoutSweep()
      const { url } = shared()
      const client = clientFor(url)
      await node('', { client, key: 'keeps the connections open' })
      const writer = await node(url)
      let reader = await node('', { client })
      for (let round = 0; round < 3; round++) {
        await reader.bus.close()
        reader = await node('', { client })
        await new Follower(reader.bus).upTo(last(await publish(writer.bus, 1)))
      }
      expect(await shared().call('PUBSUB', 'SHARDNUMSUB', KEY)).toEqual([KEY, 2])
    },
  )

  it('leave out large events, which are read from the stream', async () => {
    withoutSweep()
    const reader = await observed(shared())
    const event = await (await node(shared().url)).bus.publish({ type: 'large', data: 'x'.repeat(300_000) })
    expect((await reader.follower.upTo(event as BusEvent)).events).toEqual([event])
    expect(reader.operations).toEqual(['sync', 'read'])
  })

  it('of another database are ignored, even for a copy of the stream, and so are other messages', async () => {
    const server = shared()
    const [a, b] = await pair(server.url)
    const followers = [new Follower(a.bus), new Follower(b.bus)]
    await server.call('COPY', KEY, KEY, 'DB', '2')
    await (await node(`${server.url}/2`)).bus.publish({ type: 'elsewhere' })
    for (const message of ['', 'null', '[0]', '{', `[0,"${a.bus.epoch}",1,"x"]\n{`])
      await server.call('SPUBLISH', KEY, message)
    const events = await publish(a.bus, 2)
    for (const follower of followers) {
      expect(await follower.upTo(last(events))).toMatchObject({ events, resyncs: [] })
    }
  })

  it('carry ephemeral events within their database only', async () => {
    const server = shared()
    const [a, b] = await pair(server.url)
    const elsewhere = await node(`${server.url}/2`)
    const heard: string[] = []
    b.bus.subscribe({ onEphemeral: ({ type }) => heard.push(type) })
    elsewhere.bus.publishEphemeral({ type: 'elsewhere' })
    await elsewhere.bus.catchUp()
    for (const message of ['~0 ', '~0 x {', '~0 x null', '~0 x {"type":"stream_ended"}'])
      await server.call('SPUBLISH', KEY, message)
    a.bus.publishEphemeral({ type: 'typing' })
    await until(() => heard.length > 0)
    expect(heard).toEqual(['typing'])
  })

  it('show that an older copy has taken over, even if it has as many events again', async () => {
    withoutSweep()
    const server = shared()
    const { bus } = await node(server.url)
    const follower = new Follower(bus)
    await server.call('COPY', KEY, 'backup')
    await publish(bus, 2)
    await server.call('RENAME', 'backup', KEY)
    await publish((await node(server.url)).bus, 3)
    await until(() => follower.reasons.includes('epoch_reset'))
  })
})

describeOnRedis('a writer that does not announce, such as an earlier version', () => {
  const write = (server: RedisServer, key: string, { bus }: Node) =>
    server.call(
      'XADD',
      key,
      '0-*',
      bus.epoch,
      '{"v":1,"type":"old","data":null}',
      'mark',
      `old.${Math.random()}.1`,
    )

  it('is heard at once in every room, after its first event has been found', async () => {
    withoutSweep()
    const server = shared()
    const client = separateClient(server.url)
    const rooms = await Promise.all(range(0, 2).map((n) => node('', { client, key: `room:${n}` })))
    for (const { bus } of rooms) bus.subscribe()
    const [first] = rooms as [Node]
    await write(server, 'room:0', first)
    await publish(first.bus, 1)
    rooms.push(await node('', { client, key: 'room:3' }))
    for (const [n, room] of rooms.entries()) {
      const { lastEventId } = room.bus
      room.bus.subscribe()
      await write(server, `room:${n}`, room)
      await until(() => room.bus.lastEventId === lastEventId + 1)
    }
  })

  it('is not suspected because of the events that it left behind', async () => {
    const server = shared()
    const writer = await node(server.url)
    await write(server, KEY, writer)
    await writer.bus.close()
    const reader = await observed(server)
    await new Follower(reader.bus, { lastEventId: 0 }).upTo(last(await publish(reader.bus, 1)))
    expect(await server.clients()).toHaveLength(2)
  })
})

describeOnRedis('clients that differ only in how they log in', () => {
  it('do not share connections', async () => {
    const server = shared()
    for (const username of ['ann', 'bob']) {
      await server.call('ACL', 'SETUSER', username, 'on', '>word', `~${username}:*`, '&*', '+@all')
      const credentials = vi.fn(async () => ({ username, password: 'word' }))
      const client = createClient({
        url: server.url,
        credentialsProvider: { type: 'async-credentials-provider', credentials },
      })
      expect(last(await publish((await node('', { client, key: `${username}:room` })).bus, 1)).id).toBe(1)
    }
    expect(await server.clients()).toHaveLength(4)
  })
})
