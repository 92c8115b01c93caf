/** A driver that was written before `trim`, `inspect`, `listStates` and `maxAgeMs`. */

import { expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { MemoryServer, minimalLog } from '../../support/log/memory-log.ts'
import { openNode, publish, publishTogether, replayedIds } from '../../support/log/shared-bus.ts'

const UNSUPPORTED = { code: 'backend_unsupported' }

test('publishes, replays and pages', async () => {
  const { bus } = await openNode((options) => createLogBus(minimalLog(), options))
  const events = await publishTogether(bus, 1100)
  expect(await replayedIds(bus, { lastEventId: 0 })).toEqual(range(1, 1100))
  expect((await readHistory(bus, { before: 4 })).events).toEqual(events.slice(0, 3))
  expect(bus.stats()).toMatchObject({ backendAvailable: true, received: 0 })
})

test('refuses trim, and keeps working', async () => {
  const { bus, reports } = await openNode((options) => createLogBus(minimalLog(), options))
  await publish(bus, 2)
  await expect(bus.trim()).rejects.toMatchObject(UNSUPPORTED)
  await publish(bus, 1)
  expect(await replayedIds(bus, { lastEventId: 0 })).toEqual([1, 2, 3])
  expect(reports).toEqual([])
})

test('refuses maxAgeMs, and is closed', async () => {
  const close = vi.fn()
  await expect(createLogBus({ ...minimalLog(), close }, { maxAgeMs: 1000 })).rejects.toMatchObject(
    UNSUPPORTED,
  )
  expect(close).toHaveBeenCalledOnce()
})

test('refuses readOnly without creating the log', async () => {
  const server = new MemoryServer()
  await expect(createLogBus(minimalLog(server), { readOnly: true })).rejects.toMatchObject(UNSUPPORTED)
  expect(server.stored).toBeUndefined()
})

test.each([{ maxAgeMs: 0 }, { maxAgeMs: Infinity }, { readOnly: false }])('accepts %o', async (settings) => {
  const { bus } = await openNode((options) => createLogBus(minimalLog(), options), settings)
  expect(await publish(bus, 1)).toMatchObject([{ id: 1 }])
})

test('with trim but without listStates, a projection of the trimming bus survives', async () => {
  const server = new MemoryServer()
  const { listStates: _, ...log } = server.log()
  const count = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }
  const { bus } = await openNode((options) => createLogBus(log, options))
  createProjection(bus, count)
  await publish(bus, 3)
  await bus.trim()
  const later = createProjection(
    (await openNode((options) => createLogBus(server.log(), options))).bus,
    count,
  )
  await later.ready
  expect(later.value).toBe(3)
})
