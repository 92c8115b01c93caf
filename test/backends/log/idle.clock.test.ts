import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLogBus, type LogBusOptions } from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import type { SubscribeOptions } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publishTogether, replayedIds } from '../../support/log/shared-bus.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

const silentServer = () => new MemoryServer({ hint: () => 'nothing', delay: () => Promise.resolve() })

async function open(options?: LogBusOptions, server = silentServer()) {
  const log = server.log()
  const [sync, setIdle] = [vi.fn(log.sync), vi.fn()]
  const { bus } = await openNode((all) => createLogBus({ ...log, sync, setIdle }, all), options)
  return { bus, sync: sync.mockClear(), setIdle }
}

async function checksWithin(ms: number, ...opened: Awaited<ReturnType<typeof open>>[]) {
  for (const { sync } of opened) sync.mockClear()
  await vi.advanceTimersByTimeAsync(ms)
  return opened.map(({ sync }) => sync.mock.calls.length)
}

test('a bus is checked only while it has a subscriber or a projection', async () => {
  const opened = await open()
  const { bus, setIdle } = opened
  await bus.publish({ type: 'tick' })
  expect(await checksWithin(10_000, opened)).toEqual([0])
  const subscription = bus.subscribe()
  expect(await checksWithin(10_000, opened)).toEqual([10])
  const projection = createProjection(bus, { initial: 0, reduce: (n) => n + 1, load: () => null })
  await subscription.return()
  await projection.ready
  expect(await checksWithin(10_000, opened)).toEqual([10])
  projection.close()
  expect(await checksWithin(10_000, opened)).toEqual([0])
  expect(setIdle.mock.calls).toEqual([[false], [true]])
  expect(vi.getTimerCount()).toBe(0)
})

test('an idle bus is checked while its driver has stopped its hints', async () => {
  const server = silentServer()
  const { bus } = await openNode((all) => createLogBus({ ...server.log(), isPaused: true }, all))
  await publishTogether((await open({}, server)).bus, 3)
  await vi.advanceTimersByTimeAsync(1000)
  expect(bus.lastEventId).toBe(3)
})

test('an ended bus is not checked', async () => {
  const opened = await open()
  createProjection(opened.bus, { initial: 0, reduce: (n) => n + 1, load: () => null })
  await opened.bus.end()
  expect(await checksWithin(10_000, opened)).toEqual([0])
})

test('checkIntervalMs sets the period for each bus', async () => {
  const opened = await Promise.all([250, 1000, 30_000, Infinity].map((ms) => open({ checkIntervalMs: ms })))
  for (const { bus } of opened) bus.subscribe()
  expect(await checksWithin(60_000, ...opened)).toEqual([240, 60, 2, 0])
})

test('at most 100 buses are checked in a second, each in turn', async () => {
  const opened = await Promise.all(Array.from({ length: 300 }, () => open()))
  for (const { bus } of opened) bus.subscribe()
  expect(new Set(await checksWithin(6000, ...opened))).toEqual(new Set([2]))
})

test('a first reader gets what an idle bus was not told', async () => {
  const server = silentServer()
  const [writer, { bus }] = [await open({}, server), await open({ checkIntervalMs: Infinity }, server)]
  const event = await writer.bus.publish({ type: 'tick' })
  const subscription = bus.subscribe({ lastEventId: 0 })
  expect([(await subscription.next()).value, (await subscription.next()).value]).toContainEqual(event)
})

test.each<[string, SubscribeOptions, number]>([
  ['a cursor', { lastEventId: 2 }, 3],
  ['the earliest event', { from: 'earliest' }, 1],
  ['the last event that it knew', { from: { last: 1 } }, 3],
])('a paused bus replays from %s to the end of an ended log', async (_, options, firstId) => {
  const server = silentServer()
  const { bus: writer } = await open({}, server)
  await publishTogether(writer, 3)
  const { watch, ...unwatched } = server.log()
  const { bus } = await openNode((all) => createLogBus(unwatched, all), { checkIntervalMs: Infinity })
  await publishTogether(writer, 7)
  await writer.end()
  await vi.advanceTimersByTimeAsync(10_000)
  expect(await replayedIds(bus, { ...options, maxQueued: 2 })).toEqual(range(firstId, 10))
})

test.each([0, 99, -1, 1.5, Number.NaN, '1000'])('checkIntervalMs of %o is refused', async (value) => {
  await expect(open({ checkIntervalMs: value as number })).rejects.toThrow('checkIntervalMs')
})
