/* How much work a bus spends on detaching slices. The heap's growth is simulated, and the process remembers it, so the file is isolated. */

import v8 from 'node:v8'
import { expect, it, onTestFinished, vi } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'

/** An event with this many characters weighs a little over 64 KiB. */
const LENGTH = 22_000

function setUp() {
  const heap = { ...v8.getHeapStatistics(), used_heap_size: 1000 }
  let growth = 0
  const spy = vi.spyOn(v8, 'getHeapStatistics')
  spy.mockImplementation(() => {
    heap.used_heap_size += growth
    return heap
  })
  onTestFinished(() => spy.mockRestore())

  /** By the index of each event, how often it was walked after the walk that weighed it. */
  const walks: number[] = []
  function publish(bus: EventBus, count: number, length = LENGTH): void {
    for (const _ of range(1, count)) {
      const index = walks.push(-1) - 1
      const ownKeys = () => {
        walks[index] = (walks[index] as number) + 1
        return []
      }
      bus.publish({ type: 'a', data: [new Proxy(new (class Probe {})(), { ownKeys }), 'x'.repeat(length)] })
    }
  }
  // An earlier suspicion ends.
  publish(new EventBus(), 40)
  walks.length = 0

  function raiseSuspicion(): void {
    growth = 1e7
    for (const _ of range(1, 4)) new EventBus().publish({ type: 'a', data: 'x'.repeat(LENGTH) })
  }
  return { bus: new EventBus(), publish, walks, raiseSuspicion }
}

it('while the heap grows fast, each event is detached once, small ones with the next large one', () => {
  const { bus, publish, walks, raiseSuspicion } = setUp()
  raiseSuspicion()
  for (const length of [10, 10, LENGTH, LENGTH, 10, LENGTH]) publish(bus, 1, length)
  expect(walks).toEqual([1, 1, 1, 1, 1, 1])
})

it('one publish detaches only the newest MiB of events', () => {
  const { bus, publish, walks, raiseSuspicion } = setUp()
  publish(bus, 39)
  raiseSuspicion()
  publish(bus, 1)
  expect(walks).toEqual(range(1, 40).map((n) => (n > 24 ? 1 : 0)))
})

it('an event of more than a MiB is not detached', () => {
  const { bus, publish, walks, raiseSuspicion } = setUp()
  raiseSuspicion()
  publish(bus, 1, 20 * LENGTH)
  expect(walks).toEqual([0])
})
