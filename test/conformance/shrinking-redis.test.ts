import { expect, it } from 'vitest'
import { range } from '../support/bus/frames.ts'
import { publish, publishTogether, replayedIds } from '../support/log/shared-bus.ts'
import { KEY, node } from '../support/redis/bus.ts'
import { backdate, storedIds } from '../support/redis/history.ts'
import { describeOnRedis, sharedRedis } from '../support/redis/server.ts'
import { MAX_AGE_MS, shrinkingRules } from './shrinking.ts'

const shared = sharedRedis()

describeOnRedis('a bus without a ringSize on Redis', () => {
  shrinkingRules(async () => ({
    open: async (limits) => (await node(shared().url, limits)).bus,
    age: () => backdate(shared(), Infinity, 2 * MAX_AGE_MS),
  }))

  it('serves all of a long stream that has no record of its ring, and keeps its length', async () => {
    const app = await node(shared().url, { ringSize: 100_000 })
    await publishTogether(app.bus, 9500)
    await app.bus.close()
    expect(await shared().call('XGROUP', 'DESTROY', KEY, 'ring:101000:0')).toBe(1)
    const { bus } = await node(shared().url)
    expect(await replayedIds(bus, { lastEventId: 0 })).toEqual(range(1, 9500))
    await publish(bus, 2)
    expect(await storedIds(shared())).toEqual(range(3, 9502))
  })

  it('keeps the ring of an open bus that has synced since a bus with a small one came by', async () => {
    const app = await node(shared().url, { ringSize: 100_000 })
    await publishTogether(app.bus, 9500)
    await (await node(shared().url, { ringSize: 100 })).bus.close()
    await app.bus.catchUp()
    await publish((await node(shared().url)).bus, 1)
    expect(await shared().call('XLEN', KEY)).toBe(9501)
  })
})
