import { Redis } from 'ioredis'
import { createClient, RESP_TYPES } from 'redis'
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createRedisBus, type RedisBus, type RedisBusOptions } from '../../../src/backends/redis/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { read } from '../../conformance/world.ts'
import { complete, range } from '../../support/bus/frames.ts'
import { Follower, last, publish, publishTogether } from '../../support/log/shared-bus.ts'
import { refusingServer } from '../../support/network/refusing-server.ts'
import { KEY, node, pair } from '../../support/redis/bus.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { settle, until, untilAsync } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

describe('an option of the wrong type or out of its domain', () => {
  const bad: [string, unknown, typeof TypeError | typeof RangeError][] = [
    ['client', undefined, TypeError],
    ['client', null, TypeError],
    ['client', {}, TypeError],
    ['client', 'redis://127.0.0.1', TypeError],
    ['key', undefined, TypeError],
    ['key', null, TypeError],
    ['key', 1, TypeError],
    ['key', '', RangeError],
    ['prefix', null, TypeError],
    ['prefix', 1, TypeError],
    ['ttlMs', null, TypeError],
    ['ttlMs', '1', TypeError],
    ['ttlMs', -1, RangeError],
    ['ttlMs', 1.5, RangeError],
    ['ttlMs', Number.NaN, RangeError],
    ['timeoutMs', null, TypeError],
    ['timeoutMs', -1, RangeError],
    ['timeoutMs', 0.5, RangeError],
    ['ringSize', -1, RangeError],
    ['ringSize', '8', TypeError],
    ['maxRingBytes', 0, RangeError],
    ['maxEventBytes', 0, RangeError],
    ['maxQueued', 0, RangeError],
    ['onDiagnostic', 1, TypeError],
  ]

  it.each(bad)('is refused by name: %s %j', async (name, value, kind) => {
    const server = await refusingServer()
    const client = createClient({ url: `redis://127.0.0.1:${server.port}` })
    const options = { client, key: KEY, [name]: value } as unknown as RedisBusOptions
    const error = await createRedisBus(options).catch((reason) => reason)
    expect(error).toBeInstanceOf(kind)
    expect(error.message).toContain(name)
    await settle(1)
    expect(server.connections).toBe(0)
  })

  it.each([undefined, null, 1])('is refused where there are no options at all: %j', async (options) => {
    await expect(createRedisBus(options as unknown as RedisBusOptions)).rejects.toThrow(TypeError)
  })
})

describeOnRedis('a client of the user', () => {
  const shared = sharedRedis()
  let server: RedisServer

  beforeEach(() => {
    server = shared()
  })

  /** What a bus must be able to do by its client, seen from a plain one. */
  async function works(client: RedisBusOptions['client'], url = server.url): Promise<void> {
    const a = await node(server.url, { client })
    const b = await node(url)
    const followers = [new Follower(a.bus), new Follower(b.bus)]
    const events = [...(await publish(a.bus, 3)), ...(await publish(b.bus, 3))]
    expect(events.map(({ id }) => id)).toEqual(range(1, 6))
    for (const follower of followers) expect((await follower.upTo(last(events))).events).toEqual(events)
    expect(await read(a.bus.subscribe({ lastEventId: 4 }), 3)).toEqual([5, 6, complete(2, 6)])
    await a.bus.end()
    expect(await b.bus.publish({ type: 'late' })).toBeUndefined()
  }

  it('may speak RESP 2 or 3', async () => {
    await works(createClient({ url: server.url, RESP: 2 }))
    await server.call('DEL', KEY)
    await works(createClient({ url: server.url, RESP: 3 }))
  })

  it.each([2, 3] as const)('may map what comes to Buffers, over RESP %d', async (RESP) => {
    const client = createClient({
      url: server.url,
      RESP,
      commandOptions: {
        typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer, [RESP_TYPES.SIMPLE_STRING]: Buffer },
      },
    })
    await works(client as unknown as RedisBusOptions['client'])
  })

  it('may be one of ioredis, whatever it does to its own commands', async () => {
    const options = { db: 3, keyPrefix: 'app:', commandTimeout: 1, stringNumbers: true, lazyConnect: true }
    const client = new Redis(server.port, { ...options, enableAutoPipelining: true })
    const a = await node(server.url, { client })
    const b = await node(`${server.url}/3`, { key: `app:${KEY}` })
    const follower = new Follower(b.bus)
    const events = await publish(a.bus, 3)
    expect((await follower.upTo(last(events))).events).toEqual(events)
  })

  it('may use another database', async () => {
    await works(createClient({ url: server.url, database: 3 }), `${server.url}/3`)
    expect(await server.call('EXISTS', KEY)).toBe(0)
    await works(createClient({ url: `${server.url}/4` }), `${server.url}/4`)
  })

  it('may be a user with a password and the keys of the bus', async () => {
    await server.call(
      ...[
        'ACL',
        'SETUSER',
        'writer',
        'on',
        '>secret',
        '~bus',
        '+@stream',
        '+@scripting',
        '+@connection',
        '+pexpire',
      ],
      ...['+exists', '+del', '-@admin'],
    )
    await works(createClient({ url: server.url, username: 'writer', password: 'secret' }))
    const wrong = createClient({ url: server.url, username: 'writer', password: 'old-secret' })
    const error = await createRedisBus({ client: wrong, key: KEY, timeoutMs: 300 }).catch((reason) => reason)
    expect(error).toMatchObject({
      code: 'backend_unavailable',
      cause: { message: expect.stringMatching(/WRONGPASS/) },
    })
    expect(`${error.stack}${error.cause}`).not.toContain('secret')
  })
})

describeOnRedis('keys', () => {
  const shared = sharedRedis()

  it('stand behind a prefix, and are one bus where they are one', async () => {
    const server = shared()
    const a = await node(server.url, { prefix: 'app:', key: 'chat' })
    const b = await node(server.url, { key: 'app:chat' })
    const c = await node(server.url, { key: 'chat' })
    await publish(a.bus, 2)
    await until(() => b.bus.lastEventId === 2)
    expect([a.bus.epoch === b.bus.epoch, c.bus.lastEventId]).toEqual([true, 0])
    expect(((await server.call('KEYS', '*')) as string[]).sort()).toEqual(['app:chat', 'chat'])
  })
})

describeOnRedis('`ttlMs`', () => {
  const shared = sharedRedis()

  it('is renewed by every bus that is open, however short it is, and runs out after the last one', async () => {
    const server = shared()
    const [a, b] = await pair(server.url, { ttlMs: 1 })
    const left = async () => Number(await server.call('PTTL', KEY))
    await publish(a.bus, 3)
    await a.bus.close()
    expect(await left()).toBeGreaterThan(1500)
    // Whoever renews it does so by making it short again.
    await server.call('PEXPIRE', KEY, '100000')
    await untilAsync(async () => (await left()) <= 3000, 'a renewal')
    await b.bus.close()
    expect(await left()).toBeGreaterThan(0)
    await untilAsync(async () => (await server.clients()).length === 0, 'nobody to be left to renew it')
  })

  it.each([0, Infinity, 1e300])('of %d lets it stay', async (ttlMs) => {
    const server = shared()
    const { bus } = await node(server.url, { ttlMs })
    await publish(bus, 1)
    expect(await server.call('PTTL', KEY)).toBe(-1)
  })
})

describeOnRedis('the caps', () => {
  const shared = sharedRedis()

  async function length(server: RedisServer): Promise<number> {
    return Number(await server.call('XLEN', KEY))
  }

  it('of the ring bound the stream, but for what slower nodes may still want', async () => {
    const server = shared()
    const { bus } = await node(server.url, { ringSize: 100 })
    await publishTogether(bus, 2500)
    expect(await length(server)).toBeLessThanOrEqual(100 + 1000)
    expect(bus.earliestAvailableId).toBe(2401)
    expect(await read(bus.subscribe({ from: 'earliest' }), 101)).toEqual([
      ...range(2401, 2500),
      complete(100, 2500),
    ])
  })

  it('of bytes bound what the stream holds', async () => {
    const server = shared()
    const maxRingBytes = 10_000
    const { bus } = await node(server.url, { maxRingBytes })
    const events = await publish(bus, 500)
    const texts = ((await server.call('XRANGE', KEY, '-', '+')) as [string, string[]][]).map(
      ([, fields]) => fields[1],
    )
    const kept = events.slice(-texts.length)
    const bytes = (some: readonly BusEvent[]) =>
      some.reduce((sum, event) => sum + Buffer.byteLength(JSON.stringify(event)), 0)
    expect(bytes(kept)).toBeLessThanOrEqual(maxRingBytes)
    expect(bytes(events.slice(-texts.length - 1))).toBeGreaterThan(maxRingBytes)
    expect(bus.earliestAvailableId).toBe(kept[0]?.id)
    expect(bus.stats().ringBytes).toBe(bytes(kept))
  })

  it('of two nodes may differ: each cursor is told what is gone', async () => {
    const server = shared()
    const { bus: wide } = await node(server.url, { ringSize: 5000 })
    const { bus: narrow } = await node(server.url, { ringSize: 10 })
    const follow = (bus: RedisBus) => new Follower(bus, { lastEventId: 0, epoch: bus.epoch })
    await publishTogether(wide, 2000)
    const event = last(await publish(narrow, 1))
    for (const follower of [follow(wide), follow(narrow)]) {
      await follower.upTo(event)
      expect(follower.reasons).toEqual(['ring_evicted'])
    }
  })
})

describeOnRedis('a bus without onDiagnostic', () => {
  it('prints a warning about its host', async () => {
    const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
    onTestFinished(() => printed.mockRestore())
    const { url } = await RedisServer.start('--rename-command', 'SSUBSCRIBE', '')
    await node(url, { onDiagnostic: undefined })
    expect(printed.mock.calls).toMatchObject([[expect.stringContaining('pubsub_unavailable')]])
  })
})
