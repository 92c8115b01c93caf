/** What `maxAgeMs` costs and frees in memory. The conformance suite has the rules that all backends share. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { BusRegistry, EventBus } from '../../src/index.ts'
import { publish } from '../support/bus/bus.ts'
import { Watched } from '../support/garbage.ts'
import { runs } from '../support/runs.ts'
import { until } from '../support/until.ts'

const HOUR_MS = 3_600_000

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] }))
afterEach(() => void vi.useRealTimers())

describe('timers', () => {
  it('100 rooms share one, which stops with their last event', () => {
    const rooms = new BusRegistry({
      create: () => new EventBus({ maxAgeMs: 60_000 }),
      idleMs: 0,
      maxTotalBytes: 2 ** 30,
    })
    for (let room = 0; room < 100; room++) {
      publish(rooms.get(`${room}`), 1)
      vi.advanceTimersByTime(1)
    }
    expect(vi.getTimerCount()).toBe(1)
    vi.advanceTimersByTime(61_000)
    expect(vi.getTimerCount()).toBe(0)
    expect(rooms.stats()).toMatchObject({ ringEvents: 0, totalBytes: 0 })
  })

  it.each([undefined, 0, Infinity])(
    'a bus with maxAgeMs %s has none, and does not read the clock',
    (maxAgeMs) => {
      const clock = vi.spyOn(Date, 'now')
      const bus = new EventBus({ maxAgeMs })
      publish(bus, 3)
      expect(bus.subscribe({ lastEventId: 0 }).tryNext()).toMatchObject({ id: 1 })
      expect([vi.getTimerCount(), clock.mock.calls.length]).toEqual([0, 0])
    },
  )
})

describe('memory', () => {
  it('an expired event is freed on a bus that nobody uses', async () => {
    const bus = new EventBus({ maxAgeMs: HOUR_MS })
    const watched = new Watched()
    bus.publish({ type: 'a', data: watched.payload() })
    expect(await watched.alive()).toEqual([0])
    vi.advanceTimersByTime(HOUR_MS + 1000)
    expect(await watched.alive()).toEqual([])
    expect(bus.lastEventId).toBe(1)
  })

  it('a bus that was dropped without close is not kept until its events expire', async () => {
    const watched = new Watched()
    new EventBus({ maxAgeMs: 1e6 * HOUR_MS }).publish({ type: 'a', data: watched.payload() })
    expect(await watched.alive()).toEqual([])
    await until(() => vi.advanceTimersByTime(60_000).getTimerCount() === 0, 'the end of its timer')
  })
})

describe('the clock', () => {
  it('a machine that slept serves no expired event, though no timer has run', () => {
    const bus = new EventBus({ maxAgeMs: HOUR_MS })
    publish(bus, 2)
    vi.setSystemTime(Date.now() + HOUR_MS)
    expect(bus.subscribe({ from: 'earliest' }).tryNext()).toMatchObject({ type: 'replay_complete' })
  })

  it('events do not wait for a clock that was set back', () => {
    const bus = new EventBus({ maxAgeMs: HOUR_MS })
    publish(bus, 1)
    vi.setSystemTime(Date.now() - 1000 * HOUR_MS)
    publish(bus, 1)
    vi.advanceTimersByTime(HOUR_MS)
    expect(bus.earliestAvailableId).toBe(3)
  })

  it('events are freed in time if the clock is set back after some have expired', async () => {
    const bus = new EventBus({ maxAgeMs: HOUR_MS })
    const watched = new Watched()
    for (let n = 0; n < 6; n++) {
      bus.publish({ type: 'a', data: watched.payload() })
      vi.advanceTimersByTime(HOUR_MS / 6)
    }
    expect(bus.earliestAvailableId).toBe(2)
    vi.setSystemTime(Date.now() - 1000 * HOUR_MS)
    bus.publish({ type: 'a', data: watched.payload() })
    vi.advanceTimersByTime(HOUR_MS + 1000)
    expect(await watched.alive()).toEqual([])
    expect(bus.lastEventId).toBe(7)
  })

  it('is rarely read in a burst, which takes one more timer however long it is', () => {
    using bus = new EventBus({ maxAgeMs: HOUR_MS })
    publish(bus, 1)
    const timers = vi.getTimerCount()
    for (let burst = 0; burst < 2; burst++) {
      const clock = vi.spyOn(Date, 'now')
      publish(bus, 3000)
      expect(clock.mock.calls.length).toBeLessThan(300)
      expect(vi.getTimerCount()).toBe(timers + 1)
      clock.mockRestore()
      vi.advanceTimersByTime(1)
    }
  })

  it('with any bursts and pauses, an event is retained exactly until its age or the ring size says otherwise', async () => {
    const step = fc.record({ events: fc.nat(200), pauseMs: fc.integer({ min: 1, max: 700 }) })
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 300 }), fc.array(step, { maxLength: 30 }), (ringSize, steps) => {
        using bus = new EventBus({ maxAgeMs: 1000, ringSize })
        const times: number[] = []
        for (const { events, pauseMs } of steps) {
          publish(bus, events)
          times.push(...Array<number>(events).fill(Date.now()))
          vi.advanceTimersByTime(pauseMs)
          const young = times.filter((time) => Date.now() - time < 1000).length
          expect(bus.stats().ringEvents).toBe(Math.min(young, ringSize))
        }
      }),
      runs(100),
    )
  })
})
