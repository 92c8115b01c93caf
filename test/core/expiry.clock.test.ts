/** When events reach `maxAgeMs`, whatever the clock does. Every bus here is closed, since all of them share one timer. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { EventBus, EventBusOptions } from '../../src/index.ts'
import { busWith, publish } from '../support/bus/bus.ts'
import { complete, range, resync } from '../support/bus/frames.ts'
import { framesOf } from '../support/bus/reading.ts'
import { collect } from '../support/garbage.ts'
import { runs } from '../support/runs.ts'

const maxAgeMs = 10_000

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] }))
afterEach(() => void vi.useRealTimers())

function open(options?: EventBusOptions): EventBus {
  const bus = busWith(0, { maxAgeMs, onDiagnostic() {}, ...options })
  onTestFinished(() => bus.close({ drain: false }))
  return bus
}

/** Moves the clock, and runs no timer. */
const jump = (ms: number) => vi.setSystemTime(Date.now() + ms)

/** Makes each look at the clock take a millisecond. A spy would keep every call in memory. */
function tickOnEachRead(): void {
  const clock = Date
  const { now } = clock
  let time = now()
  clock.now = () => ++time
  onTestFinished(() => void Object.assign(clock, { now }))
}

it('an event expires by its own time, or by that of a later event if the clock was set back', async () => {
  const step = fc.record({ events: fc.nat(3), seconds: fc.constantFrom(-10, -2, 0, 2, 4, 10) })
  await fc.assert(
    fc.property(fc.array(step, { minLength: 10, maxLength: 30 }), (steps) => {
      using bus = open()
      let times: number[] = []
      for (const { events, seconds } of steps) {
        for (const _ of publish(bus, events))
          times = [...times, Infinity].map((at) => Math.min(at, Date.now()))
        jump(seconds * 1000)
        times = times.filter((at) => Date.now() - at < maxAgeMs)
        expect(bus.earliestAvailableId).toBe(bus.lastEventId + 1 - times.length)
      }
    }),
    runs(40),
  )
})

it.each([2000, maxAgeMs])(
  'an event expires if the clock was set back by %i ms to the time of an earlier one',
  (ms) => {
    const bus = open()
    publish(bus, 1)
    jump(ms)
    if (bus.earliestAvailableId === 1) publish(bus, 1)
    jump(-ms)
    publish(bus, 1)
    jump(maxAgeMs)
    expect(bus.earliestAvailableId).toBe(bus.lastEventId + 1)
  },
)

describe('while no timer runs', () => {
  it('events keep their exact times if there are fewer than 64 in a millisecond', () => {
    const bus = open()
    for (const _ of range(1, 3)) {
      publish(bus, 63)
      jump(1)
    }
    jump(maxAgeMs - 4)
    for (const expired of range(0, 3)) {
      expect(bus.earliestAvailableId).toBe(63 * expired + 1)
      jump(1)
    }
  })

  it.each([64, 100, 129])('at most 64 later events take the time of a burst of %i', (count) => {
    const bus = open()
    publish(bus, count)
    jump(1)
    publish(bus, 100)
    jump(maxAgeMs - 1)
    expect(bus.earliestAvailableId).toBeGreaterThan(count)
    expect(bus.earliestAvailableId).toBeLessThanOrEqual(count + 65)
  })

  it('an event that follows an expired burst expires too', () => {
    const bus = open()
    for (const count of [70, 1]) {
      publish(bus, count)
      jump(maxAgeMs)
      expect(bus.earliestAvailableId).toBe(bus.lastEventId + 1)
    }
  })
})

describe('the timer of a bus that nobody reads', () => {
  /** Runs the timers to their end, and returns the seconds from now at which they fired. */
  function firings(): number[] {
    const start = Date.now()
    const seconds: number[] = []
    while (vi.getTimerCount() > 0 && seconds.length < 20) {
      vi.advanceTimersToNextTimer()
      seconds.push((Date.now() - start) / 1000)
    }
    return seconds
  }

  function publishEachSecond(bus: EventBus, count: number): void {
    for (const _ of range(1, count)) {
      publish(bus, 1)
      vi.advanceTimersByTime(1000)
    }
  }

  it('fires when an event expires, and at no other time', () => {
    const bus = open()
    for (const _ of range(1, 3)) {
      publish(bus, 1)
      vi.advanceTimersByTime(3000)
    }
    expect(firings()).toEqual([1, 4, 7])
    publish(bus, 1)
    expect(firings()).toEqual([10])
  })

  it('follows a clock that was set back after some events have expired', () => {
    const bus = open()
    publishEachSecond(bus, 10)
    jump(-3_600_000)
    publish(bus, 1)
    expect(firings().at(-1)).toBe(10)
  })

  it('stops when the bus closes', () => {
    const bus = open()
    publish(bus, 1)
    expect(vi.getTimerCount()).toBe(1)
    bus.close()
    expect(vi.getTimerCount()).toBe(0)
  })
})

describe('a slow replay whose events have left the ring', () => {
  function passedReplay() {
    const bus = open({ ringSize: 2 })
    publish(bus, 2)
    const subscription = bus.subscribe({ lastEventId: 0 })
    for (const _ of range(1, 6)) {
      jump(1)
      publish(bus, 1)
    }
    return subscription
  }

  it('serves them until they expire', async () => {
    const subscription = passedReplay()
    jump(maxAgeMs - 7)
    expect(await framesOf(subscription)).toEqual([1, 2, complete(2, 2), ...range(3, 8)])
  })

  it('serves none once they have expired', async () => {
    const subscription = passedReplay()
    jump(maxAgeMs - 6)
    expect(await framesOf(subscription)).toEqual([resync('ring_evicted', 0, 3), complete(0), ...range(3, 8)])
  })
})

it('events that expire while `from` subscribes are no gap', () => {
  const bus = open()
  for (const _ of range(1, 20)) {
    publish(bus, 1)
    jump(1)
  }
  jump(maxAgeMs - 20)
  tickOnEachRead()
  expect(bus.subscribe({ from: 'earliest' }).tryNext()?.type).toMatch(/^(tick|replay_complete)$/)
  expect(bus.stats().resyncs).toBe(0)
})

it('the times of events that have left the ring take no memory', async () => {
  const bus = open({ ringSize: 10, maxAgeMs: 3_600_000 })
  tickOnEachRead()
  publish(bus, 1000)
  await collect()
  const before = process.memoryUsage().heapUsed
  publish(bus, 100_000)
  await collect()
  // They would take 1.6 MB.
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(400_000)
  expect(bus.stats().ringEvents).toBe(10)
})
