import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { RedisClient } from '../../../src/backends/redis/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, publish, publishTogether, replayedIds } from '../../support/log/shared-bus.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { node } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { settle, until, untilAsync } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

/** Advances the clock a second at a time, with a round trip after each, so that no reply seems overdue. */
async function commandsIn(seconds: number): Promise<Record<string, number>> {
  await shared().call('CONFIG', 'RESETSTAT')
  let counts = {}
  for (let second = 0; second < seconds; second++) {
    await vi.advanceTimersByTimeAsync(1000)
    await settle(1)
    counts = await shared().commandCounts()
  }
  return counts
}

describeOnRedis('the periodic commands', () => {
  describe.each<[string, (url: string) => RedisClient]>([
    ['redis', (url) => createClient({ url, pingInterval: 1000 })],
    ['ioredis', (url) => new Redis(url, { lazyConnect: true })],
  ])('with %s', (_, create) => {
    it('are sent only while a bus has a reader', async () => {
      const { bus } = await node('', { client: create(shared().url) })
      expect(await commandsIn(6)).toEqual({})
      const subscription = bus.subscribe()
      expect(await commandsIn(6)).toMatchObject({ evalsha: expect.any(Number), ping: 1 })
      await subscription.return()
      await bus.catchUp()
      expect(await commandsIn(11)).toEqual({})
      expect(last(await publish(bus, 1)).id).toBe(1)
    })

    it('follow the shortest `checkIntervalMs` of the buses that are read', async () => {
      const client = create(shared().url)
      await node('', { client, checkIntervalMs: 100 })
      ;(await node('', { client, checkIntervalMs: Infinity })).bus.subscribe()
      expect(await commandsIn(6)).toEqual({})
      ;(await node('', { client, key: 'slow', checkIntervalMs: 8000 })).bus.subscribe()
      expect(await commandsIn(7)).toEqual({})
      expect(await commandsIn(3)).toMatchObject({ evalsha: 1, ping: 1 })
    })

    it('include XREAD, without Pub/Sub, only while a bus has a reader, who then misses nothing', async () => {
      const server = shared()
      await server.call('ACL', 'SETUSER', 'reader', 'on', '>word', '~*', 'resetchannels', '+@all')
      const client = create(server.url.replace('//', '//reader:word@'))
      const { bus } = await node('', { client, checkIntervalMs: Infinity })
      const { bus: writer } = await node(server.url)
      const connections = async () =>
        (await server.clients()).filter((line) => line.includes('user=reader')).length
      expect([await commandsIn(3), await connections()]).toEqual([{}, 2])

      const events = await publish(writer, 2)
      const controller = new AbortController()
      const follower = new Follower(bus, { signal: controller.signal })
      await follower.upTo(last(events))
      events.push(...(await publish(writer, 2)))
      expect((await follower.upTo(last(events))).events).toEqual(events)

      controller.abort()
      // Ends the blocked read.
      await publish(writer, 1)
      await untilAsync(async () => {
        await vi.advanceTimersByTimeAsync(1)
        return (await connections()) === 2
      }, 'the third connection to close')
      expect(await commandsIn(3)).toEqual({})

      const missed = (await publishTogether(writer, 600)).map(({ id }) => id)
      expect(await replayedIds(bus, { lastEventId: 5 })).toEqual(missed)
    })

    it('are not needed for a new reader to get events after the network has dropped an idle connection', async () => {
      const proxy = await chaosProxy(shared().port)
      const client = create(`redis://127.0.0.1:${proxy.port}`)
      const { bus } = await node('', { client, checkIntervalMs: Infinity })
      await vi.advanceTimersByTimeAsync(600_000)
      proxy.silence()
      const follower = new Follower(bus)
      const events = await publish((await node(shared().url)).bus, 1)
      await vi.advanceTimersByTimeAsync(3500)
      expect((await follower.upTo(last(events))).events).toEqual(events)
    })

    it('are not needed to publish in time after the network has dropped an idle connection', async () => {
      const proxy = await chaosProxy(shared().port)
      const opened = await node('', { client: create(`redis://127.0.0.1:${proxy.port}`) })
      await vi.advanceTimersByTimeAsync(600_000)
      proxy.silence()
      const published = opened.bus.publish({ type: 'tick' })
      await vi.advanceTimersByTimeAsync(3500)
      await until(() => opened.changes.length === 2)
      expect((await published)?.id).toBe(1)
    })
  })
})

describeOnRedis('an idle process', () => {
  it('checks a fixed number of rooms in one go, each in its turn, and none that has ended or has no reader', async () => {
    const checked: string[] = []
    const client = meddled(shared().url, (args, send) => {
      if (operationOf(args) === 'sync') checked.push(`${args[3]}`)
      return send(args)
    })
    const keys = range(1, 250).map((n) => `room:${n}`)
    const rooms = await Promise.all([...keys, 'ended'].map((key) => node('', { client, key })))
    const unread = await node('', { client, key: 'unread' })
    for (const { bus } of rooms) bus.subscribe()
    await rooms.at(-1)?.bus.end()
    for (const round of [
      keys.slice(0, 100),
      keys.slice(100, 200),
      [...keys.slice(200), ...keys.slice(0, 50)],
    ]) {
      // Its reply follows all earlier ones on the connection.
      await unread.bus.catchUp()
      checked.length = 0
      await vi.advanceTimersByTimeAsync(1000)
      await until(() => checked.length >= round.length)
      expect(checked).toEqual(round)
    }
  })
})
