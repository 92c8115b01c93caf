import { expect, it, onTestFinished, vi } from 'vitest'
import { publish } from '../../support/log/shared-bus.ts'
import { node } from '../../support/redis/bus.ts'
import { backdate, HOUR, retainedIds } from '../../support/redis/history.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'

const shared = sharedRedis()

describeOnRedis("maxAgeMs goes by the server's clock", () => {
  it.each([-48, 48])('if that of the process is off by %d hours', async (hours) => {
    const { bus } = await node(shared().url, { maxAgeMs: HOUR })
    await publish(bus, 2)
    await bus.close()
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + hours * HOUR })
    onTestFinished(() => void vi.useRealTimers())
    const wrong = await node(shared().url, { maxAgeMs: HOUR })
    await publish(wrong.bus, 1)
    expect(await retainedIds(wrong.bus)).toEqual([1, 2, 3])
    await backdate(shared(), 1, HOUR)
    expect(await retainedIds(wrong.bus)).toEqual([2, 3])
    vi.useRealTimers()
    expect(await retainedIds((await node(shared().url, { maxAgeMs: HOUR })).bus)).toEqual([2, 3])
  })
})
