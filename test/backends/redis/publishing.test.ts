import { createClient } from 'redis'
import { expect, it, vi } from 'vitest'
import { sseResponse } from '../../../src/server/web/index.ts'
import { rest } from '../../conformance/world.ts'
import { complete, range } from '../../support/bus/frames.ts'
import {
  Follower,
  last,
  type Node,
  Publisher,
  publish,
  publishTogether,
  saidBy,
  TOLERANT_TIMEOUT_MS,
} from '../../support/log/shared-bus.ts'
import { Program } from '../../support/programs.ts'
import { node, pair } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until, within } from '../../support/until.ts'

vi.setConfig({ testTimeout: 60_000 })

const shared = sharedRedis()

/** How many connections are killed under way. */
const KILLS = Number(process.env.REDIS_KILLS ?? 30)

/** Publishes from all of these while something happens; then each event is with each subscriber once, in its order. */
async function throughout(nodes: readonly Node[], happening: (publishers: Publisher[]) => Promise<void>) {
  const followers = nodes.map(({ bus }) => new Follower(bus))
  const publishers = nodes.map((one, at) => new Publisher(one, `${at}`, 50))
  await happening(publishers)
  for (const publisher of publishers) await publisher.stop()
  const one = last(await publish((nodes[0] as Node).bus, 1))
  for (const follower of followers) {
    await follower.upTo(one)
    expect(follower.resyncs).toEqual([])
    for (const [at, { published, errors }] of publishers.entries()) {
      expect(errors).toEqual([])
      expect(saidBy(`${at}`, follower.events)).toEqual(range(1, published))
    }
  }
  for (const [at, { acknowledged }] of publishers.entries()) {
    expect(acknowledged.map(({ id }) => id)).toEqual(acknowledged.map(({ id }) => id).sort((a, b) => a - b))
    expect(saidBy(`${at}`, acknowledged)).toEqual(range(1, acknowledged.length))
  }
}

describeOnRedis('what two nodes publish without waiting', () => {
  it.each([{ ringSize: 0 }, { ringSize: 50 }, { ringSize: 8000 }, { maxRingBytes: 10_000 }])(
    'comes to every subscriber of the node that published it: %j',
    async (options) => {
      const server = shared()
      const { bus } = await node(server.url, options)
      const follower = new Follower(bus)
      const events = await publishTogether(bus, 3000)
      await follower.upTo(last(events))
      expect(follower.resyncs).toEqual([])
      expect(follower.events).toEqual(events)
      expect(follower.events.map(({ data }) => data)).toEqual(range(1, 3000))
    },
  )

  it('is lost and doubled nowhere while connections are killed at any moment', async () => {
    const server = shared()
    const nodes = await pair(server.url, Publisher.KEEP_ALL)
    await throughout(nodes, async (publishers) => {
      const admin = createClient({ url: server.url })
      await admin.connect()
      const own = String(await admin.sendCommand(['CLIENT', 'ID']))
      for (let kill = 0; kill < KILLS;) {
        const list = String(await admin.sendCommand(['CLIENT', 'LIST']))
        const ids = [...list.matchAll(/^id=(\d+) /gm)]
          .map(([, id]) => id as string)
          .filter((id) => id !== own)
        const id = ids[Math.floor(Math.random() * ids.length)]
        if (id !== undefined) kill += Number(await admin.sendCommand(['CLIENT', 'KILL', 'ID', id]))
        // Half of the kills hit a node that is still reconnecting.
        if (id === undefined || Math.random() < 0.5) await publishers[kill % 2]?.more(1)
      }
      admin.destroy()
      await Promise.all(publishers.map((publisher) => publisher.more(100)))
    })
  })

  it('keeps its order, and all of it, while the scripts are flushed', async () => {
    const server = shared()
    await throughout(await pair(server.url, Publisher.KEEP_ALL), async (publishers) => {
      for (let flush = 0; flush < 5; flush++) {
        await Promise.all(publishers.map((publisher) => publisher.more(100)))
        await server.call('SCRIPT', 'FLUSH')
      }
      await Promise.all(publishers.map((publisher) => publisher.more(100)))
    })
  })

  // Longer than the second in which streams are compared.
  it('survives that the process does nothing else for a while', async () => {
    const server = shared()
    await throughout(await pair(server.url, Publisher.KEEP_ALL), async (publishers) => {
      await Promise.all(publishers.map((publisher) => publisher.more(100)))
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100)
      await Promise.all(publishers.map((publisher) => publisher.more(100)))
    })
  })
})

describeOnRedis('the client that a bus was given', () => {
  it('may be closed at any time', async () => {
    const server = shared()
    const client = createClient({ url: server.url })
    await client.connect()
    const a = await node(server.url, { client, ...Publisher.KEEP_ALL })
    const b = await node(server.url, Publisher.KEEP_ALL)
    await throughout([a, b], async (publishers) => {
      await Promise.all(publishers.map((publisher) => publisher.more(100)))
      client.destroy()
      await Promise.all(publishers.map((publisher) => publisher.more(100)))
    })
    expect(a.changes).toEqual([])
  })

  it('may itself be busy with a command that blocks', async () => {
    const server = shared()
    const client = createClient({ url: server.url })
    await client.connect()
    const popped = client.sendCommand(['BLPOP', 'nothing', '0']).catch(() => 'closed')
    const { bus } = await node(server.url, { client })
    const follower = new Follower(bus)
    await follower.upTo(last(await publish(bus, 3)))
    await until(() => follower.events.length === 3)
    client.destroy()
    expect(await popped).toBe('closed')
  })
})

describeOnRedis('what is published without waiting', () => {
  it.each([1, 2, 3, 4])('is not overtaken where Redis refuses step %d of it', async (refused) => {
    const server = shared()
    let steps = 0
    const client = meddled(server.url, async (args, send) => {
      if (operationOf(args) === 'append' && ++steps === refused) throw new Error('OOM command not allowed')
      return send(args)
    })
    const { bus } = await node(server.url, { client })
    const other = await node(server.url)
    const follower = new Follower(other.bus)
    const mine = range(1, 2000).map((n) => bus.publish({ type: 'tick', data: n }))
    const theirs = range(1, 2000).map((n) => other.bus.publish({ type: 'tock', data: n }))
    await Promise.all([...mine, ...theirs])
    await follower.upTo(last(await publish(bus, 1)))
    const told = (type: string) => follower.events.filter((event) => event.type === type)
    expect(told('tick').map(({ data }) => data)).toEqual([...range(1, 2000), 0])
    expect(told('tock').map(({ data }) => data)).toEqual(range(1, 2000))
    expect(follower.resyncs).toEqual([])
  })

  it('is not stored twice where its answer is lost and the stream has dropped it since', async () => {
    const server = shared()
    const options = { ringSize: 0 }
    const other = await node(server.url, options)
    const follower = new Follower(other.bus)
    let isLost = false
    let isCut = false
    const client = meddled(
      server.url,
      async (args, send, cut) => {
        // The one that published has not read it either.
        if (operationOf(args) === 'read' && !isCut) throw new Error('TRYAGAIN later')
        if (operationOf(args) !== 'append' || isLost) return send(args)
        isLost = true
        await send(args)
        await Promise.all(range(1, 1500).map((n) => other.bus.publish({ type: 'tock', data: n })))
        cut()
        isCut = true
        throw new Error('the socket was closed')
      },
      () => isCut,
    )
    const { bus } = await node(server.url, { ...options, client })
    await expect(bus.publish({ type: 'tick' })).rejects.toMatchObject({ code: 'backend_unavailable' })
    await follower.upTo(last(await publish(bus, 1)))
    expect(follower.events.filter(({ type, data }) => type === 'tick' && data !== 0)).toHaveLength(1)
  })

  // The connection is lost after the command, which the server may take before the repeated one or after it.
  it.each(['first', 'last'])(
    'is stored once where the command that was given up arrives %s',
    async (place) => {
      const server = shared()
      const other = await node(server.url)
      const follower = new Follower(other.bus)
      let lost: string[] | undefined
      let hasArrived = false
      const client = meddled(server.url, async (args, send, cut) => {
        if (operationOf(args) !== 'append' || hasArrived) return send(args)
        if (lost === undefined) {
          lost = [...args]
          if (place === 'first') await send(args)
          await other.bus.publish({ type: 'tock' })
          cut()
          throw new Error('the socket was closed')
        }
        const answer = await send(args)
        if (place === 'last') {
          await other.bus.publish({ type: 'tock' })
          await server.call(...lost)
        }
        hasArrived = true
        return answer
      })
      const { bus } = await node(server.url, { client })
      const events = await publishTogether(bus, 50)
      await until(() => hasArrived || place === 'first')
      await follower.upTo(last(await publish(bus, 1)))
      const told = follower.events.filter(({ type }) => type === 'tick')
      expect(told.map(({ data }) => data)).toEqual([...range(1, 50), 0])
      expect(told.slice(0, 50)).toEqual(events)
    },
  )
})

describeOnRedis('the end of a bus', () => {
  it('is recorded though the bus is closed right after it, and the process goes on', async () => {
    const server = shared()
    const program = await Program.start('backends/redis/programs/ender.ts', server.url)
    expect(await within(program.said(), 'the end')).toEqual([1, 'ended', 'closed'])
    expect(await within(program.over, 'the process to end')).toBe(0)
    const { bus } = await node(server.url)
    await until(() => bus.ended)
    expect(await bus.publish({ type: 'late' })).toBeUndefined()
  })

  it('is confirmed though the connection is cut right after its recording', async () => {
    const server = shared()
    let isCut = false
    const client = meddled(
      server.url,
      async (args, send, cut) => {
        const answer = await send(args)
        if (operationOf(args) === 'end' && !isCut) {
          isCut = true
          cut()
          throw new Error('the socket was closed')
        }
        return answer
      },
      () => false,
    )
    const [one, other] = [await node(server.url, { client }), await node(server.url)]
    await publish(one.bus, 2)
    await one.bus.end()
    expect([isCut, one.bus.ended]).toEqual([true, true])
    await until(() => other.bus.ended)
    expect(await rest(one.bus.subscribe({ lastEventId: 1 }))).toEqual([2, complete(1, 2), 'done'])
  })

  it('is none while it may still fail: a client that comes meanwhile is not sent away for good', async () => {
    const server = await RedisServer.start('--appendonly', 'yes')
    const one = await node(server.url, { timeoutMs: TOLERANT_TIMEOUT_MS })
    const { bus } = one
    await publish(bus, 1)
    await server.kill()
    const end = bus.end()
    expect([bus.ended, await bus.publish({ type: 'late' })]).toEqual([false, undefined])
    const headers = { 'last-event-id': `${bus.epoch}:1` }
    const response = sseResponse(bus, new Request('http://localhost/', { headers }))
    expect(response.status).toBe(200)
    await response.body?.cancel()
    await expect(end).rejects.toMatchObject({ code: 'backend_unavailable' })
    await server.up()
    await until(() => one.changes.length === 2)
    expect((await publish(bus, 1))[0]?.id).toBe(2)
  })

  it('may be recorded by two nodes at once, twice by each, in the middle of publishing', async () => {
    const server = shared()
    const nodes = await pair(server.url)
    const published = nodes.flatMap(({ bus }) => [1, 2, 3].map((n) => bus.publish({ type: 'tick', data: n })))
    const ended = nodes.flatMap(({ bus }) => [bus.end(), bus.end()])
    const events = (await Promise.all(published)).filter((event) => event !== undefined)
    await Promise.all(ended)
    for (const { bus } of nodes) {
      expect([bus.ended, bus.lastEventId]).toEqual([true, events.length])
      expect(await bus.publish({ type: 'late' })).toBeUndefined()
    }
  })
})
