/** What the conformance suite cannot state: arguments, timers, and faults of one backend. */

import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { handleEvents, startRouter, waitForHandlers } from '../../../src/extensions/router/index.ts'
import { EventBus } from '../../../src/index.ts'
import { pass, passWithTurns } from '../../support/clock.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { type LogFaults, MemoryServer } from '../../support/log/memory-log.ts'
import { openNode } from '../../support/log/shared-bus.ts'
import { busyRouter, isSettled } from '../../support/router/router.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { TestDatabase } from '../../support/sqlite/database.ts'

beforeEach(() => void fakeClock())

test('an empty list has finished', async () => {
  expect(await waitForHandlers([])).toBe(true)
})

test.each([
  [undefined, 1, 'handlers must be an array'],
  [[{ close() {} }], 1, 'handlers[0] must be a result of startRouter or handleEvents'],
  [[null], 1, 'handlers[0]'],
  [new Array(1), 1, 'handlers[0]'],
  [[], -1, 'timeoutMs'],
  [[], Number.NaN, 'timeoutMs'],
  [[], '1', 'timeoutMs'],
])('rejects %j with a timeout of %j', async (handlers, timeoutMs, message) => {
  await expect(waitForHandlers(handlers as never, timeoutMs as never)).rejects.toMatchObject({
    code: 'invalid_argument',
    message: expect.stringContaining(message),
  })
})

test('finishes while the clock stands still, and leaves no timer', async () => {
  const { router, slow } = await busyRouter(3)
  const results = [waitForHandlers([router]), waitForHandlers([router, router], Infinity)]
  await slow.finishAll()
  expect([await Promise.all(results), vi.getTimerCount()]).toEqual([[true, true], 0])
})

test('finishes before its timeout when a test runs all timers', async () => {
  const bus = new EventBus()
  const handler = handleEvents(bus, {}, () => new Promise((resolve) => setTimeout(resolve, 100)))
  bus.publish({ type: 'tick' })
  const result = waitForHandlers([handler])
  await vi.runAllTimersAsync()
  expect(await result).toBe(true)
})

test('times out after 10 seconds by default', async () => {
  const result = waitForHandlers([(await busyRouter()).router])
  await pass(9999)
  expect(await isSettled(result)).toBe(false)
  await pass(1)
  expect([await result, vi.getTimerCount()]).toEqual([false, 0])
})

test('on SQLite, waits for an event that a transaction of the user holds back', async () => {
  const file = TestFile.forTest()
  const { database } = new TestDatabase(file.path)
  const { bus } = file.observed({ database })
  onTestFinished(() => void [bus.close(), database.close()])
  const handle = vi.fn()
  const handler = handleEvents(bus, {}, handle)
  database.exec('BEGIN')
  bus.publish({ type: 'tick' })
  const result = waitForHandlers([handler])
  expect(await isSettled(result)).toBe(false)
  database.exec('COMMIT')
  await pass(1000)
  expect([await result, handle.mock.calls.length]).toEqual([true, 1])
})

describe('on a shared log', () => {
  async function setUp(faults: LogFaults = {}, options: object = {}) {
    const server = new MemoryServer(faults)
    const open = (all: object) => createLogBus(server.log(), all)
    await openNode(open)
    const { bus } = await openNode(open, options)
    return { server, bus, router: startRouter(bus, { handlers: [{ pattern: '*', handle() {} }] }) }
  }

  test.each([false, true])(
    'an outage costs one timer, which the timeout removes (readOnly: %s)',
    async (readOnly) => {
      const { server, router } = await setUp({}, { readOnly })
      server.kill()
      const timers = vi.getTimerCount()
      const result = waitForHandlers([router], 50)
      await passWithTurns(49)
      expect(vi.getTimerCount()).toBe(timers + 1)
      await pass(1)
      expect([await result, vi.getTimerCount()]).toEqual([false, timers])
    },
  )

  test.each([false, true])('a refused request is repeated after a pause (readOnly: %s)', async (readOnly) => {
    const request = vi.fn<Required<LogFaults>['request']>(() => 'delivered')
    const { router } = await setUp({ request }, { readOnly })
    request.mockClear().mockReturnValue('denied')
    const result = waitForHandlers([router])
    for (let n = 0; n < 10; n++) await passWithTurns(0)
    expect(request).toHaveBeenCalledOnce()
    request.mockReturnValue('delivered')
    await passWithTurns(100)
    expect(await result).toBe(true)
  })

  test('a handler whose replay has failed counts as stopped', async () => {
    const request = vi.fn<Required<LogFaults>['request']>(() => 'delivered')
    const { bus } = await setUp({ request })
    request.mockReturnValueOnce('denied')
    const handler = handleEvents(bus, { lastEventId: 0, onError() {} }, () => {})
    expect(await waitForHandlers([handler])).toBe(false)
  })
})
