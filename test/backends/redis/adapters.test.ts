import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createParser } from 'eventsource-parser'
import { expect, it, onTestFinished, vi } from 'vitest'
import { connectBus } from '../../../src/client/index.ts'
import type { BusLike, Frame } from '../../../src/index.ts'
import { serveSse } from '../../../src/server/node/index.ts'
import { ResumableSession } from '../../../src/server/session/index.ts'
import { read } from '../../conformance/world.ts'
import { complete, range } from '../../support/bus/frames.ts'
import { last, type Node, publish } from '../../support/log/shared-bus.ts'
import { KEY, lagging, node, pair } from '../../support/redis/bus.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { FakeTransport } from '../../support/session/transport.ts'
import { until, within } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

/** The address of the bus over HTTP. */
async function served(bus: BusLike): Promise<string> {
  const server = createServer((req, res) => void serveSse(bus, req, res, { retryMs: 0, closeTimeoutMs: 0 }))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    server.closeAllConnections()
    server.close()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
}

/** A client that goes on until the test is over. */
function connected(url: string, lastEventId?: string) {
  const controller = new AbortController()
  onTestFinished(() => controller.abort())
  return connectBus(url, { lastEventId, signal: controller.signal, retryMs: 0 })
}

/** Every id that a browser's `EventSource` would take as its own. */
function ids(url: string, lastEventId: string): string[] {
  const controller = new AbortController()
  onTestFinished(() => controller.abort())
  const seen: string[] = []
  const readAll = async () => {
    const { body } = await fetch(url, {
      headers: { 'last-event-id': lastEventId },
      signal: controller.signal,
    })
    const parser = createParser({ onId: (id) => seen.push(id) })
    for await (const text of (body as ReadableStream).pipeThrough(new TextDecoderStream())) parser.feed(text)
  }
  readAll().catch(() => {})
  return seen
}

describeOnRedis('`serveSse` on two nodes', () => {
  it('gives each client the blocks of one stream, with the cursor of one epoch', async () => {
    const server = shared()
    const [a, b] = await pair(server.url)
    const { epoch } = a.bus
    const [toA, toB] = [await served(a.bus), await served(b.bus)]
    await publish(a.bus, 3)
    const first = connected(toA, `${epoch}:0`)
    expect(await read(first, 4)).toEqual([1, 2, 3, complete(3, 3)])
    expect(first.cursor).toBe(`${epoch}:3`)
    await first.return()
    await publish(b.bus, 2)
    const second = connected(toB, first.cursor)
    expect(await read(second, 3)).toEqual([4, 5, complete(2, 5)])
    await publish(a.bus, 1)
    expect(await read(second, 1)).toEqual([6])
    expect(second.cursor).toBe(`${epoch}:6`)
  })

  it('never moves a client back that comes to a node which is behind', async () => {
    const server = shared()
    const a = await node(server.url)
    const b = await lagging(server)
    const url = await served(b.bus)
    const { epoch } = a.bus
    await publish(a.bus, 8)
    expect(b.bus.lastEventId).toBeLessThan(8)
    const seen = ids(url, `${epoch}:8`)
    const frames = connected(url, `${epoch}:8`)
    expect(await read(frames, 1)).toEqual([complete(0)])
    const next = last(await publish(a.bus, 1))
    b.release()
    expect(await read(frames, 1)).toEqual([next.id])
    await until(() => seen.includes(`${epoch}:9`))
    expect(seen).toEqual([`${epoch}:8`, `${epoch}:9`])
  })

  it('gives a client of a stream that is gone the ids of the new one, and every event of it', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    const url = await served(bus)
    const { epoch } = bus
    await publish(bus, 10)
    await server.call('DEL', KEY)
    const frames = connected(url, `${epoch}:10`)
    expect(await read(frames, 2)).toMatchObject([
      { type: 'state_resync_required', reason: 'epoch_reset' },
      complete(0),
    ])
    expect(frames.cursor).toBe(`${bus.epoch}:0`)
    await publish(bus, 12)
    expect(await read(frames, 12)).toEqual(range(1, 12))
  })

  it('tells a client in the middle of its stream where the new one begins, for good', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    const url = await served(bus)
    const { epoch } = bus
    await publish(bus, 2)
    const seen = ids(url, `${epoch}:0`)
    await until(() => seen.includes(`${epoch}:2`))
    await server.call('DEL', KEY)
    await bus.catchUp()
    await until(() => seen.length === 3, 'the cursor of the new stream')
    expect(seen).toEqual([`${epoch}:1`, `${epoch}:2`, `${bus.epoch}:0`])
    await publish(bus, 1)
    await until(() => seen.length === 4)
    expect(seen[3]).toBe(`${bus.epoch}:1`)
  })

  it('keeps its clients while Redis is away, and goes on', async () => {
    const server = await RedisServer.start('--appendonly', 'yes')
    const a = await node(server.url)
    const url = await served(a.bus)
    let connections = 0
    const controller = new AbortController()
    onTestFinished(() => controller.abort())
    const frames = connectBus(url, {
      lastEventId: `${a.bus.epoch}:0`,
      signal: controller.signal,
      onOpen: () => {
        connections++
      },
    })
    await publish(a.bus, 1)
    await read(frames, 2)
    await server.kill()
    await until(() => a.changes.length === 1)
    const waiting = connected(url, `${a.bus.epoch}:0`)
    const pending: Promise<IteratorResult<Frame>> = waiting.next()
    await server.up()
    await publish(a.bus, 1)
    expect(await read(frames, 1)).toEqual([2])
    expect((await within(pending, 'the replay')).value).toMatchObject({ id: 1 })
    expect(connections).toBe(1)
  })

  it('ends its clients of every node after the last event', async () => {
    const server = shared()
    const [a, b] = await pair(server.url)
    const clients = await Promise.all(
      [a, b].map(async ({ bus }) => connected(await served(bus), `${bus.epoch}:0`)),
    )
    await publish(a.bus, 3)
    await a.bus.end()
    for (const client of clients) {
      const got: number[] = []
      for await (const frame of client) if (frame.id !== undefined) got.push(frame.id as number)
      expect(got).toEqual([1, 2, 3])
    }
  })
})

function sessionOn(bus: BusLike): ResumableSession {
  const session = new ResumableSession({ id: 's', bus, graceMs: Infinity })
  onTestFinished(() => session.close())
  return session
}

/** A transport that is attached, from a cursor or else from where the session is. */
function attach(session: ResumableSession, lastEventId?: number, epoch?: string): FakeTransport {
  const transport = new FakeTransport()
  expect(session.attach(transport, lastEventId === undefined ? {} : { lastEventId, epoch })).toBe(true)
  return transport
}

const has = (transport: FakeTransport, ...shown: (number | string)[]) =>
  until(
    () => JSON.stringify(transport.shown) === JSON.stringify(shown),
    `${JSON.stringify(shown)} on the transport`,
  ).catch((error) => {
    throw new Error(`${error.message}, which has ${JSON.stringify(transport.shown)}`)
  })

/** The fence after a reply is in the stream, and its session knows. */
async function fenced(nodes: readonly Node[], id: number): Promise<void> {
  await until(() => nodes.every(({ bus }) => bus.lastEventId === id), `fence ${id}`)
}

describeOnRedis('sessions on the nodes of one bus', () => {
  it('give a client that moves between them each event once, and replies where they were made', async () => {
    const server = shared()
    const [a, b] = await pair(server.url)
    const { epoch } = a.bus
    const [onA, onB] = [sessionOn(a.bus), sessionOn(b.bus)]
    const first = attach(onA)
    await publish(a.bus, 2)
    onA.reply('R1')
    await has(first, 1, 2, 'R1')
    await fenced([a, b], 3)
    await until(() => first.taken.includes('cursor 3'))
    first.drop()

    await publish(b.bus, 2)
    const second = attach(onB, 3, epoch)
    await has(second, 4, 5, 'replay_complete')
    onB.reply('R2')
    await has(second, 4, 5, 'replay_complete', 'R2')
    await fenced([a, b], 6)
    second.drop()

    // What was confirmed on neither comes again, each on its own node.
    const third = attach(onB, 5, epoch)
    await has(third, 'replay_complete', 'R2')
    await fenced([a, b], 7)
    third.drop()
    const fourth = attach(onA, 7, epoch)
    await has(fourth, 'replay_complete')
    await publish(b.bus, 1)
    await has(fourth, 'replay_complete', 8)
  })

  it('take a cursor that the other one gave, though the node is behind: a reply that it confirms does not come again', async () => {
    const server = shared()
    const [a, b] = [await node(server.url), await lagging(server)]
    const { epoch } = a.bus
    const session = sessionOn(b.bus)
    b.release()
    const first = attach(session)
    session.reply('R')
    await has(first, 'R')
    await fenced([a, b], 1)
    first.drop()
    b.hold()
    await publish(a.bus, 5)
    expect(b.bus.lastEventId).toBeLessThan(6)
    const second = attach(session, 6, epoch)
    await has(second, 'replay_complete')
    session.reply('S')
    await has(second, 'replay_complete', 'S')
    b.release()
    await fenced([a, b], 7)
    await publish(a.bus, 1)
    await has(second, 'replay_complete', 'S', 8)
  })

  it('send a reply again to a cursor of before the fence, also one that the node has not reached', async () => {
    const server = shared()
    const [a, b] = [await node(server.url), await lagging(server)]
    const { epoch } = a.bus
    await publish(a.bus, 3)
    const session = sessionOn(b.bus)
    const first = attach(session)
    session.reply('R')
    b.release()
    await until(() => first.shown.includes('R'))
    await fenced([a, b], 4)
    first.drop()
    const second = attach(session, 3, epoch)
    await has(second, 'replay_complete', 'R')
  })

  it('take no cursor of a stream that is gone for a confirmation', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    const { epoch } = bus
    const session = sessionOn(bus)
    const first = attach(session)
    await publish(bus, 2)
    session.reply('R')
    await has(first, 1, 2, 'R')
    await until(() => bus.lastEventId === 3)
    first.drop()
    await server.call('DEL', KEY)
    const second = attach(session, 9, epoch)
    await has(second, 'state_resync_required', 'replay_complete', 'R')
    expect(bus.epoch).not.toBe(epoch)
    await until(() => bus.lastEventId === 1)
    await publish(bus, 2)
    await has(second, 'state_resync_required', 'replay_complete', 'R', 2, 3)
  })

  it('stay while Redis is away, with their replies', async () => {
    const server = await RedisServer.start('--appendonly', 'yes')
    const one = await node(server.url)
    const session = sessionOn(one.bus)
    const first = attach(session)
    await publish(one.bus, 2)
    await has(first, 1, 2)
    await server.kill()
    await until(() => one.changes.length === 1)
    session.reply('R')
    await has(first, 1, 2, 'R')
    first.drop()
    const second = attach(session, 1, one.bus.epoch)
    await server.up()
    await until(() => second.shown.includes('R'))
    // Its fence was waiting, and may come after what is replayed or before.
    expect(second.shown).toEqual([2, 'replay_complete', 'R'])
    expect(session.state).toBe('attached')
  })
})
