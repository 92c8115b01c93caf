/** What the memory budget counts and frees once a ring has shed events. */

import { describe, expect, it, onTestFinished } from 'vitest'
import { EventBus, type EventBusOptions } from '../../src/index.ts'
import { busWith } from '../support/bus/bus.ts'
import { DONE, range } from '../support/bus/frames.ts'
import { framesOf } from '../support/bus/reading.ts'
import { closeKeepingQueue, flood, LARGE_TEXT, useTinyBudget } from '../support/bus/tiny-budget.ts'
import { collect } from '../support/garbage.ts'

useTinyBudget()

function open(options?: EventBusOptions, count = 0): EventBus {
  const bus = busWith(count, { onDiagnostic() {}, ...options })
  onTestFinished(() => bus.close({ drain: false }))
  return bus
}

const retained = (bus: EventBus) => bus.lastEventId + 1 - bus.earliestAvailableId
const pay = (bus: EventBus, n: number, data = '') =>
  bus.publish({ type: 'paid', data }, { idempotencyKey: `${n}`.padEnd(256) })

/** A bus whose shed keys fill their half of the budget. */
function fullOfKeys(): EventBus {
  const bus = open({ ringSize: 1e6 })
  for (const n of range(1, 4000)) pay(bus, n)
  return bus
}

/** The fewest events that the bus retains during a flood. */
const leastRetained = (bus: EventBus) => Math.min(...range(1, 60).map(() => retained(flood(bus, 1))))

describe('keys', () => {
  it('of a quiet, small room survive a flood of keys', () => {
    const quiet = open()
    for (const n of range(1, 200)) pay(quiet, n, LARGE_TEXT)
    expect(quiet.earliestAvailableId).toBeGreaterThan(1)
    const busy = range(1, 4).map(() => open())
    for (const n of range(1, 1000)) for (const bus of busy) pay(bus, n)
    expect(pay(quiet, 1)?.id).toBe(1)
  })

  it('of a closed bus leave the whole budget to others', () => {
    fullOfKeys().close()
    expect(leastRetained(flood(open(), 60))).toBeGreaterThan(25)
  })

  it('bring the next check nearer, so a ring overshoots by only an eighth of the budget', () => {
    const bus = fullOfKeys()
    const counts = range(4001, 5500).map((n) => pay(bus, n) && retained(bus)) as number[]
    // An event weighs over 600 bytes with its key.
    expect(Math.max(...counts) - Math.min(...counts)).toBeLessThan(2 ** 17 / 500)
  })

  it('do not keep alive the shed text that they were cut from', async () => {
    const bus = open()
    await collect()
    const before = process.memoryUsage().heapUsed
    for (const n of range(1, 100)) {
      const text = Buffer.alloc(100_000, `${n} `).toString()
      bus.publish({ type: 'a', data: text }, { idempotencyKey: text.slice(0, 20) })
    }
    await collect()
    // The texts take 10 MB.
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(3e6)
    expect(bus.lastEventId).toBe(100)
  })
})

it('a replay that was released no longer counts', () => {
  const bus = flood(open(), 25)
  bus.subscribe({ lastEventId: 0, filter: () => false })
  flood(bus, 100)
  expect(leastRetained(bus)).toBeGreaterThan(25)
})

it('a closed subscriber that resumes after losing its queue gets no later event', async () => {
  const bus = open()
  const closed = bus.subscribe({ onEvicted: 'resume' })
  flood(bus, 25)
  closeKeepingQueue(closed)
  flood(bus, 100)
  expect(await framesOf(closed)).toMatchObject([{ type: 'state_resync_required', lastDeliveredId: 0 }, DONE])
})

it('rooms with a few small events lose none, however many there are', () => {
  const rooms = range(1, 600).map(() => open({}, 10))
  flood(new EventBus(), 60).close()
  expect(new Set(rooms.map(retained))).toEqual(new Set([10]))
})
