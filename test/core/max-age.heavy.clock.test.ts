import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { BusRegistry, EventBus } from '../../src/index.ts'
import { publish } from '../support/bus/bus.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] }))
afterEach(() => void vi.useRealTimers())

it('10,000 rooms share one timer, which stops with their last event', () => {
  const rooms = new BusRegistry({
    create: () => new EventBus({ maxAgeMs: 60_000 }),
    idleMs: 0,
    maxTotalBytes: 2 ** 30,
  })
  for (let room = 0; room < 10_000; room++) {
    publish(rooms.get(`${room}`), 1)
    vi.advanceTimersByTime(1)
  }
  expect(vi.getTimerCount()).toBe(1)
  vi.advanceTimersByTime(61_000)
  expect(vi.getTimerCount()).toBe(0)
  expect(rooms.stats()).toMatchObject({ ringEvents: 0, totalBytes: 0 })
})
