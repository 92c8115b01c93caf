/** Events that the memory budget has left only in the file. */

import { expect, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { flood, useTinyBudget } from '../../support/bus/tiny-budget.ts'
import { collect } from '../../support/garbage.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { useFakeClock } from '../log/scripted-log.ts'

useFakeClock()
useTinyBudget()

test.each([false, true])('they count toward maxRingBytes (loaded again for a replay: %s)', (isReplayed) => {
  const options = { maxRingBytes: 100_000 }
  const bus = TestFile.forTest().open(options)
  using inMemory = new EventBus(options)
  for (const one of [bus, inMemory]) flood(one, 9)
  expect(bus.lastEventId).toBe(9)
  flood().close()
  if (isReplayed) bus.subscribe({ lastEventId: 0 })
  for (const _ of range(1, 12)) {
    for (const one of [bus, inMemory]) flood(one, 1)
    expect([bus.lastEventId, bus.earliestAvailableId]).toEqual([
      inMemory.lastEventId,
      inMemory.earliestAvailableId,
    ])
  }
})

test('a replay that ended among them keeps no trimmed event alive', async () => {
  const bus = TestFile.forTest().open()
  flood(bus, 60)
  const newest = new WeakRef(bus.publish({ type: 'tick' }) as object)
  expect(bus.lastEventId).toBe(61)
  await bus.subscribe({ lastEventId: 0 }).return()
  bus.trim()
  await collect()
  expect([newest.deref(), bus.earliestAvailableId]).toEqual([undefined, 62])
})
