import { createClient } from 'redis'
import { expect, it, vi } from 'vitest'
import { createRedisBus } from '../../../src/backends/redis/index.ts'
import { checkRedisOptions } from '../../../src/backends/redis/options.ts'
import { RedisLog } from '../../../src/backends/redis/redis-log.ts'
import { read } from '../../conformance/world.ts'
import { complete, range } from '../../support/bus/frames.ts'
import {
  Follower,
  last,
  Publisher,
  publish,
  publishTogether,
  saidBy,
  TOLERANT_TIMEOUT_MS,
} from '../../support/log/shared-bus.ts'
import { Program } from '../../support/programs.ts'
import { KEY, node, pair } from '../../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { hops, pause, untilAsync, within } from '../../support/until.ts'

vi.setConfig({ testTimeout: 40_000 })

const UNAVAILABLE = { name: 'BackendUnavailableError', code: 'backend_unavailable' }

/** Milliseconds that a paused Redis stays so. */
const PAUSE_MS = Number(process.env.REDIS_PAUSE_MS ?? 300)

describeOnRedis('a bus that cannot be opened', () => {
  it.each(['nobody there', 'paused'])('is rejected in time: %s', async (how) => {
    const server = await RedisServer.start()
    if (how === 'paused') server.pause()
    else await server.kill()
    const client = createClient({ url: server.url })
    const opened = createRedisBus({ client, key: KEY, timeoutMs: 100 })
    const error = await within(
      opened.catch((reason) => reason),
      'a rejection',
    )
    expect(error).toMatchObject(UNAVAILABLE)
    // A Redis that says nothing has given no reason.
    if (how === 'nobody there') expect(error.cause).toMatchObject({ code: 'ECONNREFUSED' })
    server.goOn()
  })

  it('rejects with what Redis says where the key holds something else', async () => {
    const server = await RedisServer.start()
    await server.call('SET', KEY, 'text')
    await expect(node(server.url)).rejects.toThrow(/^WRONGTYPE/)
    expect(await server.clients()).toEqual([])
    await server.call('DEL', KEY)
    expect(last(await publish((await node(server.url)).bus, 1)).id).toBe(1)
  })

  it('leaves no connection if it is given up while connecting', async () => {
    const server = await RedisServer.start()
    const log = new RedisLog(checkRedisOptions({ client: createClient({ url: server.url }), key: KEY }))
    log.watch({ onEntries() {}, onChange() {}, onBroadcast() {}, onAvailable() {}, onUnavailable() {} })
    await hops(10)
    await log.close()
    // Both connections, and one for each look.
    let looks = 0
    const received = async () =>
      Number(/total_connections_received:(\d+)/.exec(`${await server.call('INFO', 'stats')}`)?.[1])
    await untilAsync(async () => (await received()) >= 2 + ++looks, 'the connections to arrive')
    await untilAsync(async () => (await server.clients()).length === 0, 'the connections to close')
  })

  it('leaves nothing that keeps the process', async () => {
    const server = await RedisServer.start()
    await server.kill()
    const program = await Program.start('backends/redis/programs/opener.ts', server.url, '1', '100')
    expect(await program.said()).toMatchObject({ code: 'backend_unavailable' })
    expect(await within(program.over, 'the process to end')).toBe(0)
  })
})

describeOnRedis('a Redis that is paused', () => {
  it('loses and doubles nothing', async () => {
    const server = await RedisServer.start()
    const [a, b] = await pair(server.url, Publisher.KEEP_ALL)
    const followers = [new Follower(a.bus), new Follower(b.bus)]
    const publishers = [new Publisher(a, 'a'), new Publisher(b, 'b')]
    await Promise.all(publishers.map((publisher) => publisher.more(300)))
    server.pause()
    await pause(PAUSE_MS)
    server.goOn()
    await Promise.all(publishers.map((publisher) => publisher.more(300)))
    for (const publisher of publishers) await publisher.stop()
    const [last] = await publish(a.bus, 1)
    for (const follower of followers) {
      await follower.upTo(last as NonNullable<typeof last>)
      expect(follower.resyncs).toEqual([])
      for (const [at, name] of ['a', 'b'].entries()) {
        expect(publishers[at]?.errors).toEqual([])
        expect(saidBy(name, follower.events)).toEqual(range(1, publishers[at]?.published as number))
      }
    }
  })

  it('rejects what it did not confirm in time, and doubles nothing of it', async () => {
    const server = await RedisServer.start()
    const { bus } = await node(server.url, { timeoutMs: TOLERANT_TIMEOUT_MS })
    const follower = new Follower(bus)
    await publish(bus, 3)
    server.pause()
    const refused = await Promise.allSettled(
      range(1, 20).map((n) => bus.publish({ type: 'late', data: { by: 'late', n } })),
    )
    expect(refused.map(({ status }) => status)).toEqual(Array(20).fill('rejected'))
    for (const one of refused) expect(one).toMatchObject({ reason: { code: 'backend_unavailable' } })
    server.goOn()
    const [last] = await publish(bus, 1)
    await follower.upTo(last as NonNullable<typeof last>)
    // It may still have been stored, whole or from the front, but each at most once and in its order.
    const stored = saidBy('late', follower.events)
    expect(stored).toEqual(range(1, stored.length))
    expect(follower.resyncs).toEqual([])
  })
})

describeOnRedis('a Redis that is out of memory', () => {
  it('costs what is given up meanwhile, which is told once, and nothing else', async () => {
    const server = await RedisServer.start()
    const hasty = await node(server.url, { timeoutMs: TOLERANT_TIMEOUT_MS })
    const [patient, other] = await pair(server.url)
    const follower = new Follower(other.bus)
    const before = await publish(patient.bus, 3)
    await server.call('CONFIG', 'SET', 'maxmemory', '1')
    const waiting = publishTogether(patient.bus, 600)
    for (let n = 0; n < 3; n++) void hasty.bus.publish({ type: 'lost' })
    await expect(hasty.bus.publish({ type: 'lost' })).rejects.toMatchObject({
      ...UNAVAILABLE,
      cause: { message: expect.stringMatching(/^OOM/) },
    })
    expect(hasty.changes).toEqual(['backend_unavailable'])
    // What is there can be read all the same.
    expect(await read(hasty.bus.subscribe({ lastEventId: 1 }), 3)).toEqual([2, 3, complete(2, 3)])

    await server.call('CONFIG', 'SET', 'maxmemory', '0')
    const stored = [...before, ...(await waiting), ...(await publish(hasty.bus, 1))]
    await follower.upTo(last(stored))
    expect(follower.events).toEqual(stored)
    expect(hasty.changes).toEqual(['backend_unavailable', 'backend_available'])
    expect([patient.changes, other.changes]).toEqual([[], []])
  })
})
