/** Which queues the memory budget takes, and where their subscribers go on. */

import { expect, it, onTestFinished } from 'vitest'
import { EventBus, type EventBusOptions, type Subscription } from '../../src/index.ts'
import { DONE, EPOCH, range, resync } from '../support/bus/frames.ts'
import { framesOf, take } from '../support/bus/reading.ts'
import { flood, LARGE_TEXT, useTinyBudget } from '../support/bus/tiny-budget.ts'
import { TestFile } from '../support/sqlite/bus.ts'

useTinyBudget()

function open(options?: EventBusOptions): EventBus {
  const bus = new EventBus({ epoch: EPOCH, onDiagnostic() {}, ...options })
  onTestFinished(() => bus.close({ drain: false }))
  return bus
}

const WARNING = expect.objectContaining({ type: 'slow_client_warning' })
const evictedAfter = (droppedAfter: number) =>
  expect.objectContaining({ type: 'client_evicted', droppedAfter })

it('a queue with a single event is taken if that exceeds the budget', async () => {
  const bus = open({ ringSize: 0 })
  const stalled = bus.subscribe({ filter: ({ type }) => type === 'huge' })
  bus.publish({ type: 'huge', data: LARGE_TEXT.repeat(100) })
  flood(bus)
  expect(await framesOf(stalled)).toEqual([evictedAfter(0), DONE])
})

it('a short queue stays, however many subscribers have nothing queued', async () => {
  const bus = open({ ringSize: 0 })
  const short = bus.subscribe({ filter: ({ id }) => id <= 2 })
  const long = bus.subscribe()
  for (const _ of range(1, 100)) bus.subscribe({ filter: () => false })
  flood(bus, 100)
  expect([await framesOf(short), await framesOf(long)]).toEqual([
    [1, 2],
    [evictedAfter(0), DONE],
  ])
})

it('each reader of a crowd hears of the gap, and of nothing else', async () => {
  const bus = open({ ringSize: 0 })
  const crowd = range(1, 40).map(() => bus.subscribe({ onEvicted: 'resume' }))
  flood(bus, 5)
  flood(open())
  flood(bus, 1)
  for (const reader of crowd.slice(0, 2)) {
    expect([reader.queued, reader.position]).toEqual([0, 0])
    expect(await framesOf(reader)).toEqual([resync('ring_evicted', 0, 7)])
  }
})

/** Has queued the events 1 to 3, a warning and event 4, and has to catch up with 16 more of a bus that has ended. */
function behindAtTheEnd(): Subscription {
  const bus = open()
  const subscription = bus.subscribe({ maxQueued: 4, onEvicted: 'resume' })
  flood(bus, 20).close()
  return subscription
}

it.each([
  { frames: 3, next: [WARNING] },
  { frames: 4, next: [] },
])('a closed subscriber that has read $frames frames hears of all that it has lost', async (row) => {
  const subscription = behindAtTheEnd()
  await take(subscription, row.frames)
  flood(open())
  expect([subscription.queued, subscription.position]).toEqual([0, 3])
  expect(await framesOf(subscription)).toEqual([...row.next, resync('ring_evicted', 3, 21), DONE])
})

it('a queue that has only a warning left is not taken with the catch-up behind it', async () => {
  const bus = open()
  const subscription = bus.subscribe({ maxQueued: 1, onEvicted: 'resume' })
  flood(bus, 20).close()
  await take(subscription, 1)
  flood(open())
  expect(subscription.position).toBe(1)
  expect(await framesOf(subscription)).toEqual([WARNING, resync('ring_evicted', 1, 21), DONE])
})

it.each([
  { when: 'while it has room', maxQueued: 100 },
  { when: 'after it has overflowed', maxQueued: 4 },
  { when: 'by a publish of the filter', maxQueued: 100, floodsAt: 15 },
])("a filter's verdicts stand if the queue is taken $when", async ({ maxQueued, floodsAt }) => {
  const bus = TestFile.forTest().open()
  const asked: number[] = []
  // Asked again, it would give the opposite answer.
  const filter = ({ id }: { id: number }): boolean => {
    const isRepeat = asked.includes(id)
    asked.push(id)
    if (id === floodsAt && !isRepeat) flood(open())
    return (id % 2 === 1) !== isRepeat
  }
  const subscription = bus.subscribe({ filter, maxQueued, onEvicted: 'resume', warnings: false })
  for (const _ of range(1, 20)) await bus.publish({ type: 'large', data: LARGE_TEXT })
  flood(open())
  expect(subscription.queued).toBe(0)
  expect(await framesOf(subscription)).toEqual(range(1, 20).filter((id) => id % 2 === 1))
  expect(asked).toEqual(range(1, 20))
})
