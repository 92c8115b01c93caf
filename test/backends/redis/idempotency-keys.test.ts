import { expect, it } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import { range } from '../../support/bus/frames.ts'
import { publishTogether } from '../../support/log/shared-bus.ts'
import { printedWith } from '../../support/manual/printed.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { backdate, HOUR, retainedIds, storedIds, urlOfUser } from '../../support/redis/history.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'

const shared = sharedRedis()

/** Eviction deletes keys once in this many events. */
const SWEEP_INTERVAL = 128
/** The periodic check deletes keys too, which would hide a command that fails to. */
const UNCHECKED = { checkIntervalMs: Infinity }
const APP = printedWith('backends/redis.md', 'ACL SETUSER app')
  .replace(/^.*>secret/, '')
  .trim()
  .replaceAll('room:', KEY)

/** Publishes a burst with these numbers as keys, and returns the IDs. */
function pay(bus: LogBus, from: number, to = from) {
  return Promise.all(
    range(from, to).map(async (n) => (await bus.publish({ type: 'paid' }, { idempotencyKey: `${n}` }))?.id),
  )
}

async function storedKeys(): Promise<number[]> {
  const consumers = (await shared().call('XINFO', 'CONSUMERS', KEY, 'keys')) as { name: string }[]
  return consumers.map(({ name }) => Number(name)).sort((a, b) => a - b)
}

describeOnRedis('idempotency keys in Redis', () => {
  it.each([{ ringSize: 10 }, { maxRingBytes: 500 }])('do not pile up under %o', async (limit) => {
    const { bus } = await node(shared().url, { ...UNCHECKED, ...limit })
    for (let id = 1; id <= 2000; id += 50) {
      await pay(bus, id, id + 49)
      const [stored, keys] = [await storedIds(shared()), await storedKeys()]
      expect(keys.slice(-stored.length)).toEqual(stored)
      expect(keys.length - stored.length).toBeLessThan(SWEEP_INTERVAL)
    }
    expect(await storedKeys()).not.toContain(500)
  })

  it('are evicted by a process that uses none', async () => {
    const { bus } = await node(shared().url)
    await pay(bus, 1, 3)
    await bus.close()
    await publishTogether((await node(shared().url, { ...UNCHECKED, ringSize: 10 })).bus, 1500)
    expect(await storedKeys()).toEqual([])
  })

  it('are deleted by trim, however many there are', async () => {
    const { bus } = await node(shared().url, UNCHECKED)
    await pay(bus, 1, 2500)
    await bus.trim(2499)
    expect(await storedKeys()).toEqual([2500])
    await bus.trim()
    expect(await storedKeys()).toEqual([])
  })

  it('are deleted with their group if many go and none remains', async () => {
    const { bus } = await node(shared().url, UNCHECKED)
    await pay(bus, 1, 2500)
    await bus.trim()
    await expect(storedKeys()).rejects.toThrow('NOGROUP')
    expect([await pay(bus, 1), await storedKeys()]).toEqual([[2501], [1]])
  })

  it('are freed by a trim that knows no keys, like that of an earlier version', async () => {
    const { bus } = await node(shared().url, UNCHECKED)
    await pay(bus, 1, 3)
    await shared().call('XTRIM', KEY, 'MINID', '0-3')
    expect([await pay(bus, 1), await pay(bus, 3), await storedKeys()]).toEqual([[4], [3], [1, 3]])
  })

  it('are deleted at maxAgeMs', async () => {
    const { bus } = await node(shared().url, { ...UNCHECKED, maxAgeMs: HOUR })
    await pay(bus, 1, 2)
    await pay(bus, 3)
    for (const toId of [2, 3]) {
      await backdate(shared(), toId, HOUR)
      const kept = range(toId + 1, 3)
      expect([await retainedIds(bus), await storedKeys()]).toEqual([kept, kept])
    }
  })

  it('expire with their stream', async () => {
    const { bus } = await node(shared().url, { ttlMs: HOUR })
    await pay(bus, 1, 3)
    await bus.close()
    await shared().call('PEXPIRE', KEY, '0')
    expect(await shared().call('KEYS', '*')).toEqual([])
    expect(await pay((await node(shared().url)).bus, 3)).toEqual([1])
  })

  it("need no more permissions than the manual's user has", async () => {
    const { bus, reports } = await node(await urlOfUser(shared(), APP))
    await pay(bus, 1, 2)
    await bus.trim(1)
    expect([await storedKeys(), await pay(bus, 1, 2), reports]).toEqual([[2], [3, 2], []])
  })

  it.each(['xclaim', 'xgroup|delconsumer'])(
    'are refused without %s, unlike events without a key',
    async (command) => {
      const url = await urlOfUser(shared(), `${APP} -${command}`)
      const { bus } = await node(url, { timeoutMs: 0 })
      const denied = { code: 'permission_denied' }
      await expect(pay(bus, 1)).rejects.toMatchObject(denied)
      expect(await storedIds(shared())).toEqual([])

      const burst = [bus.publish({ type: 'said' }), pay(bus, 1), bus.publish({ type: 'said' })]
      expect(await Promise.allSettled(burst)).toMatchObject([
        { value: { id: 1 } },
        { reason: denied },
        { value: { id: 2 } },
      ])
      expect(await storedIds(shared())).toEqual([1, 2])

      await shared().call('ACL', 'SETUSER', new URL(url).username, `+${command}`)
      expect([await pay(bus, 1), await pay(bus, 1)]).toEqual([[3], [3]])
    },
  )

  it.each([
    ['the first of its stream', undefined],
    ['a new one', 'other'],
    ['that of an evicted event', '1'],
  ])('are not used up while Redis is full: %s', async (_, idempotencyKey) => {
    const server = await RedisServer.start()
    const options = { ...UNCHECKED, ringSize: 2 }
    const { bus } = await node(server.url, options)
    await bus.publish({ type: 'paid' }, { idempotencyKey })
    await publishTogether(bus, 2)
    const impatient = (await node(server.url, { ...options, timeoutMs: 300 })).bus
    await server.call('CONFIG', 'SET', 'maxmemory', '1')
    await expect(pay(impatient, 1)).rejects.toMatchObject({ code: 'backend_unavailable' })
    await impatient.close()
    expect(await storedIds(server)).toEqual([1, 2, 3])

    await server.call('CONFIG', 'SET', 'maxmemory', '0')
    await bus.publish({ type: 'said' })
    expect([await pay(bus, 1), await pay(bus, 1)]).toEqual([[5], [5]])
  })
})
