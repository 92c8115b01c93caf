import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, publish, publishTogether } from '../../support/log/shared-bus.ts'
import { KEY, node, pair } from '../../support/redis/bus.ts'
import {
  backdate,
  HOUR,
  retainedIds,
  storedIds,
  timedEntries,
  urlOfUser,
} from '../../support/redis/history.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { untilAsync } from '../../support/until.ts'

const shared = sharedRedis()
const AGING = { maxAgeMs: HOUR, checkIntervalMs: Infinity }

describeOnRedis('maxAgeMs', () => {
  it('deletes exactly the batches that have reached it, for every process', async () => {
    const server = shared()
    const [a, b] = await pair(server.url, AGING)
    for (const { bus } of [a, b, a, b]) await publishTogether(bus, 3)
    await backdate(server, 12, HOUR - 60_000)
    for (const toId of [3, 9, 12]) {
      await backdate(server, toId, HOUR)
      for (const { bus } of [a, b]) expect(await retainedIds(bus)).toEqual(range(1, 12).slice(toId))
      expect(await storedIds(server)).toEqual(range(1, 12).slice(toId))
    }
    expect(await timedEntries(server)).toEqual([])
    const follower = await new Follower(a.bus, { lastEventId: 0 }).upTo(last(await publish(b.bus, 1)))
    expect(follower).toMatchObject({ events: [{ id: 13 }], reasons: ['ring_evicted'] })
  })

  it('deletes the events of a bus that nobody reads or publishes to', async () => {
    const { bus } = await node(shared().url, { maxAgeMs: 50 })
    await publish(bus, 2)
    await untilAsync(async () => (await storedIds(shared())).length === 0, 'the events to expire')
    expect(await bus.publish({ type: 'tick' })).toMatchObject({ id: 3 })
  })

  it('counts events without a time from the next timed event', async () => {
    const server = shared()
    const [plain, { bus }] = [await node(server.url), await node(server.url, AGING)]
    for (const writer of [plain.bus, bus, plain.bus, bus, plain.bus]) await publish(writer, 2)
    await backdate(server, 7, HOUR)
    expect(await retainedIds(bus)).toEqual([8, 9, 10])
  })

  it('counts them from their arrival at an idle bus, and from then on for every process', async () => {
    const server = shared()
    const first = await node(server.url, AGING)
    const plain = await node(server.url)
    await publishTogether(plain.bus, 2)
    await untilAsync(async () => `${await timedEntries(server)}` === '0-2', 'the time to be recorded')
    await first.bus.close()
    await backdate(server, 2, HOUR)
    await publish(plain.bus, 1)
    expect(await retainedIds((await node(server.url, AGING)).bus)).toEqual([3])
  })

  it('leaves nothing in a stream whose buses do not have it', async () => {
    const { bus } = await node(shared().url)
    await publish(bus, 2)
    await bus.trim(1)
    expect(await shared().call('XINFO', 'GROUPS', KEY)).toHaveLength(1)
  })

  it('keeps few times for events that a size limit has deleted', async () => {
    const { bus } = await node(shared().url, { ...AGING, maxRingBytes: 100 })
    await publish(bus, 400)
    expect((await timedEntries(shared())).length).toBeLessThan(140)
  })

  it('finds the expired events with few lookups', async () => {
    const server = shared()
    const { bus } = await node(server.url, AGING)
    for (let n = 0; n < 16; n++) await publishTogether(bus, 256)
    const lookupsOfSync = async () => {
      await server.call('CONFIG', 'RESETSTAT')
      await bus.catchUp()
      return (await server.commandCounts()).xpending
    }
    await backdate(server, 4096, 1000)
    expect(await lookupsOfSync()).toBe(3)
    await backdate(server, 2816, HOUR)
    expect(await lookupsOfSync()).toBeLessThan(20)
    expect(bus.earliestAvailableId).toBe(2817)
  })

  it('needs no further permission, and names a missing one', async () => {
    const server = shared()
    const rules = '~bus &bus +@stream +@scripting +@hash +@pubsub +@connection +exists +del +pexpire'
    const { bus } = await node(await urlOfUser(server, rules), AGING)
    await publish(bus, 2)
    await backdate(server, 1, HOUR)
    expect(await retainedIds(bus)).toEqual([2])
    await bus.close()
    const url = await urlOfUser(server, `${rules} -xclaim`)
    await publish((await node(url)).bus, 1)
    await expect(node(url, AGING)).rejects.toMatchObject({ code: 'permission_denied' })
  })

  it('hides expired events on a replica, which cannot delete them', async () => {
    const primary = await RedisServer.start()
    await publish((await node(primary.url, AGING)).bus, 2)
    await backdate(primary, 1, HOUR)
    const { bus, reports } = await node((await primary.replica()).url, AGING)
    expect([await retainedIds(bus), reports]).toEqual([[2], []])
  })

  it.each(['yes', 'no'])(
    'keeps times through a rewrite and a restart, with aof-use-rdb-preamble %s',
    async (preamble) => {
      const server = await RedisServer.start('--appendonly', 'yes', '--aof-use-rdb-preamble', preamble)
      const { bus } = await node(server.url, AGING)
      await publish(bus, 3)
      await backdate(server, 1, HOUR)
      await server.call('BGREWRITEAOF')
      const isRewritten = async () => /aof_rewrite_in_progress:0/.test(`${await server.call('INFO')}`)
      await untilAsync(isRewritten, 'the rewrite')
      await backdate(server, 2, HOUR)
      await bus.close()
      await server.kill()
      await server.up()
      expect(await retainedIds((await node(server.url, AGING)).bus)).toEqual([3])
    },
  )

  it('is not held up by a time from a clock that was ahead', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-redis-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const server = await RedisServer.start('--dir', folder, '--rdbchecksum', 'no')
    const { bus } = await node(server.url, AGING)
    await publish(bus, 3)
    await bus.close()
    await backdate(server, 2, HOUR)
    // No command sets a time in the future, so the file is edited.
    const known = Date.UTC(2001, 1, 1)
    await server.call('XCLAIM', KEY, 'times', 'bus', '0', '0-1', 'TIME', `${known}`, 'JUSTID')
    await server.call('SAVE')
    await server.kill()
    const file = readFileSync(join(folder, 'dump.rdb'))
    const offset = file.indexOf(Buffer.from(BigInt64Array.of(BigInt(known)).buffer))
    file.writeBigInt64LE(BigInt(Date.now() + 1000 * HOUR), offset)
    writeFileSync(join(folder, 'dump.rdb'), file)
    await server.up()
    expect(await retainedIds((await node(server.url, AGING)).bus)).toEqual([3])
  })
})

describeOnRedis('expired events of a stream that no process has open', () => {
  it('are deleted by opening and closing it, even after its end', async () => {
    const server = shared()
    const { bus } = await node(server.url, AGING)
    await publish(bus, 3)
    await bus.end()
    await bus.close()
    await backdate(server, 2, HOUR)
    expect(await storedIds(server)).toEqual([1, 2, 3])
    await (await node(server.url, AGING)).bus.close()
    expect(await storedIds(server)).toEqual([3])
  })

  it('go with the stream after ttlMs', async () => {
    const { bus } = await node(shared().url, { ...AGING, ttlMs: HOUR })
    await publish(bus, 1)
    await bus.close()
    expect(await shared().call('KEYS', '*')).toEqual([KEY])
    expect(await shared().call('PTTL', KEY)).toSatisfy((ms: number) => ms > 0 && ms <= HOUR)
  })
})
