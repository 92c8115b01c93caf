import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { handleEvents } from '../../src/extensions/router/index.ts'
import { EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { openNode, publishTogether } from '../support/log/shared-bus.ts'
import { until } from '../support/until.ts'

const TIMERS = ['setTimeout', 'clearTimeout', 'setImmediate', 'Date', 'performance'] as const
const fake = () => void vi.useFakeTimers({ toFake: [...TIMERS] })
afterEach(() => void vi.useRealTimers())

const serverWith = (hint: 'entries' | 'nothing') =>
  new MemoryServer({ hint: () => hint, delay: () => Promise.resolve() })
const open = async (server: MemoryServer, options = {}) =>
  (await openNode((all) => createLogBus(server.log(), all), options)).bus

describe('while a fake clock stands still', () => {
  it('a shared log delivers a burst to a handler', async () => {
    vi.useFakeTimers({ toFake: [...TIMERS, 'queueMicrotask'] })
    const bus = await open(serverWith('entries'))
    const handler = vi.fn()
    handleEvents(bus, { type: 'tick' }, handler)
    await publishTogether(bus, 1000)
    await until(() => handler.mock.calls.length >= 1000)
    expect(handler).toHaveBeenCalledTimes(1000)
  })

  it('a response delivers a large replay', async () => {
    fake()
    const bus = new EventBus()
    for (let n = 0; n < 500; n++) bus.publish({ type: 'tick', data: 'x'.repeat(1000) })
    bus.end()
    const text = await sseResponse(bus, new Request('http://localhost/'), { from: 'earliest' }).text()
    expect(text.match(/^event: tick/gm)).toHaveLength(500)
  })
})

describe.each([
  ['replaced its clock', () => vi.useRealTimers() && fake()],
  ['cleared its timers', () => vi.clearAllTimers()],
])('after a test has left a bus open and %s, a new bus', (_, dropTimers) => {
  it('runs its safety check', async () => {
    fake()
    const server = serverWith('nothing')
    const leftOpen = await open(server)
    leftOpen.subscribe()
    dropTimers()
    const bus = await open(server)
    bus.subscribe()
    await leftOpen.publish({ type: 'tick' })
    await vi.advanceTimersByTimeAsync(1000)
    expect(bus.lastEventId).toBe(1)
  })

  it('deletes its expired events', async () => {
    fake()
    const leftOpen = new EventBus({ maxAgeMs: 1000 })
    onTestFinished(() => leftOpen.close())
    leftOpen.publish({ type: 'tick' })
    dropTimers()
    const server = serverWith('entries')
    await publishTogether(await open(server, { maxAgeMs: 2000 }), 1)
    await vi.advanceTimersByTimeAsync(4000)
    expect(server.stored?.entries).toEqual([])
  })
})
