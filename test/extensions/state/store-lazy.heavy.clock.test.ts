import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { pass } from '../../support/clock.ts'
import { ticks } from '../../support/state/store.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
})
afterEach(() => {
  vi.useRealTimers()
})

function scene() {
  const bus = new EventBus({ ringSize: 2 })
  const snapshot = () => ({ data: [-bus.lastEventId - 1], lastEventId: bus.lastEventId })
  const fetch = vi.fn(async (url: string, init: RequestInit) =>
    sseResponse(bus, new Request(url, init), { snapshot }),
  )
  const store = createStore('http://host/', { ...ticks, fetch, lazy: true })
  onTestFinished(store.close)
  return { bus, fetch, store, listen: () => store.subscribe(() => {}) }
}

test.each([
  [2, [-1, 1, 2]],
  [5, [-6]],
])(
  'a lazy store is connected only while it has listeners, and catches up on %i events',
  async (missed, state) => {
    const { bus, fetch, store, listen } = scene()
    await pass(1000)
    expect(fetch).not.toHaveBeenCalled()
    const [first, second] = [listen(), listen()]
    await store.ready
    first()
    await pass(1000)
    expect(bus.stats().subscribers).toHaveLength(1)
    second()
    await pass(1000)
    expect([bus.stats().subscribers, store.status]).toEqual([[], 'reconnecting'])
    for (let n = 0; n < missed; n++) bus.publish({ type: 'tick', data: null })
    listen()
    await pass(1000)
    expect([store.getSnapshot(), store.status]).toEqual([state, 'live'])
  },
)

test('subscribing again in the same step keeps the connection', async () => {
  const { fetch, store, listen } = scene()
  listen()()
  listen()
  await store.ready
  expect(fetch).toHaveBeenCalledTimes(1)
})

test('leaving before the first snapshot does not close the store, but close() does', async () => {
  const { fetch, store, listen } = scene()
  listen()()
  await pass(1000)
  const leave = listen()
  await store.ready
  leave()
  await pass(1000)
  store.close()
  listen()
  await pass(1000)
  expect(fetch).toHaveBeenCalledTimes(2)
})

test('invalid options throw when the store is created', () => {
  expect(() => createStore('http://host/', { ...ticks, lazy: true, retryMs: -1 })).toThrow('retryMs')
})
