import { expect, it, vi } from 'vitest'
import { readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { node } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

/** 1 MiB, and room for IDs and field names. */
const BUDGET = 1_100_000
const sizeOf = (reply: unknown) => Buffer.byteLength(JSON.stringify(reply) ?? '')
const times = (count: number, data: string) => Array<string>(count).fill(data)

describeOnRedis('a reply holds about 1 MiB, or one event,', () => {
  it('in a replay of mixed sizes', async () => {
    const { bus: writer } = await node(shared().url)
    const huge = 'h'.repeat(1_500_000)
    const texts = [...times(20, 'x'), ...times(8, '€'.repeat(100_000)), 'x', huge, ...times(600, 'x')]
    await Promise.all(texts.map((data) => writer.publish({ type: 'text', data })))
    const sizes: number[] = []
    const client = meddled(shared().url, async (args, send) => {
      const reply = await send(args)
      sizes.push(sizeOf(reply))
      return reply
    })
    const follower = new Follower((await node('', { client })).bus, { lastEventId: 0 })
    await until(() => follower.events.length === texts.length)
    expect(follower.events.every(({ data }, at) => data === texts[at])).toBe(true)
    expect(sizes.filter((size) => size > BUDGET).map((size) => size - huge.length < 200)).toEqual([true])
  })

  it('without Pub/Sub, where no stream starves the others', async () => {
    const server = shared()
    await server.call('ACL', 'SETUSER', 'reader', 'on', '>word', '~*', 'resetchannels', '+@all')
    const replies: string[] = []
    let release = () => {}
    const released = new Promise<void>((resolve) => {
      release = resolve
    })
    let held = 0
    const client = meddled(server.url.replace('//', '//reader:word@'), async (args, send) => {
      if (operationOf(args) === 'read' || args.includes('BLOCK')) {
        held++
        await released
      }
      const reply = await send(args)
      replies.push(JSON.stringify(reply) ?? '')
      return reply
    })
    const keys = range(1, 6).map((n) => `room:${n}`)
    const rooms = await Promise.all(keys.map((key) => node('', { client, key, checkIntervalMs: Infinity })))
    const followers = rooms.map(({ bus }) => new Follower(bus))
    await Promise.all(rooms.map(({ bus }) => bus.catchUp()))
    await until(() => held > 0)
    const counts = [12, 1, 1, 1, 1, 1]
    const writerClient = meddled(server.url, (args, send) => send(args))
    for (const [at, key] of keys.entries()) {
      const { bus } = await node('', { client: writerClient, key })
      const texts = times(counts[at] as number, key.padEnd(300_000))
      await Promise.all(texts.map((data) => bus.publish({ type: 'text', data })))
    }
    release()
    await until(() => followers.every(({ events }, at) => events.length === counts[at]))
    expect(Math.max(...replies.map(({ length }) => length))).toBeLessThan(BUDGET)
    const order: string[] = replies.join().match(/room:\d(?= )/g) ?? []
    expect(order.indexOf('room:6')).toBeLessThan(order.lastIndexOf('room:1'))
  })
})

describeOnRedis('a crowd of readers', () => {
  it.each([
    { length: 100, least: 60, most: 70 },
    { length: 4000, least: 10, most: 22 },
    { length: 20_000, least: 4, most: 4 },
  ])('has $least to $most events of $length bytes in flight', async ({ length, least, most }) => {
    const keys = range(1, 200).map((n) => `${length}:${n}`)
    const writer = meddled(shared().url, (args, send) => send(args))
    for (const key of keys) {
      const { bus } = await node('', { client: writer, key })
      await bus.publish({ type: 'text', data: key.padEnd(length) })
    }
    // Replies are held until all requests have one, and then arrive together.
    const held: { hasEvent: boolean; release(): void }[] = []
    let pending = 0
    let peak = 0
    const client = meddled(shared().url, async (args, send) => {
      pending++
      const reply = await send(args).finally(() => pending--)
      if (operationOf(args) === 'read')
        await new Promise<void>((release) => held.push({ hasEvent: Array.isArray(reply), release }))
      return reply
    })
    const rooms = await Promise.all(keys.map((key) => node('', { client, key })))
    let texts: unknown[] | undefined
    void Promise.all(rooms.map(({ bus }) => readHistory(bus))).then((histories) => {
      texts = histories.map(({ events }) => events[0]?.data)
    })
    await until(() => {
      peak = Math.max(peak, held.filter(({ hasEvent }) => hasEvent).length)
      if (pending === 0) for (const { release } of held.splice(0)) release()
      return texts !== undefined
    })
    expect(texts).toEqual(keys.map((key) => key.padEnd(length)))
    expect(peak).toBeGreaterThanOrEqual(least)
    expect(peak).toBeLessThanOrEqual(most)
  })
})
