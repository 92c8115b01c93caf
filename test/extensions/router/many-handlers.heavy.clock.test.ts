import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { handleEvents } from '../../../src/extensions/router/index.ts'
import { EventBus } from '../../../src/index.ts'
import { busWith } from '../../support/bus/bus.ts'
import { until } from '../../support/until.ts'

/** Each call takes 10 µs on this clock, whatever the machine. */
let calls = 0
beforeEach(() => void vi.spyOn(performance, 'now').mockImplementation(() => calls / 100))
afterEach(() => void vi.restoreAllMocks())

test.each([
  ['synchronous', () => undefined],
  ['asynchronous', () => Promise.resolve()],
])('%s handlers that would keep up alone keep up together', async (_, result) => {
  const bus = new EventBus({ ringSize: 1500 })
  const handlers = Array.from({ length: 30 }, () => ({ got: 0, lost: 0 }))
  for (const handler of handlers) {
    handleEvents(bus, { onGap: ({ from, to }) => (handler.lost += to - from + 1) }, () => {
      calls++
      handler.got++
      return result()
    })
  }
  for (let turn = 0; turn < 20; turn++) {
    for (let n = 0; n < 500; n++) bus.publish({ type: 'tick' })
    await new Promise(setImmediate)
  }
  await until(() => handlers.every(({ got, lost }) => got + lost === 10_000))
  expect(handlers.filter(({ lost }) => lost > 0)).toEqual([])
})

test('handlers whose backlog does not grow share one time slice', async () => {
  const bus = busWith(5000)
  const start = calls
  const handlers = Array.from({ length: 30 }, () => handleEvents(bus, { lastEventId: 0 }, () => void calls++))
  const callsAtTurn = await new Promise<number>((resolve) => setImmediate(() => resolve(calls - start)))
  await Promise.all(handlers.map(({ close }) => close()))
  expect(callsAtTurn).toBeLessThan(30 * 500)
})
