/** Replays of events that are only in the file, in a process with a small memory budget. */

import { expect, test, vi } from 'vitest'
import type { Subscription } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { flood, useTinyBudget } from '../../support/bus/tiny-budget.ts'
import { collect } from '../../support/garbage.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'
import { readAll } from '../../support/sqlite/read-all.ts'
import { turn, useFakeClock } from '../log/scripted-log.ts'

useFakeClock()
useTinyBudget()

/** A database that counts its queries for events. */
function counted(file: TestFile, disk: { reads: number }) {
  return changed(new TestDatabase(file.path).database, (statement, sql) => ({
    all(...values) {
      if (sql.includes('_events')) disk.reads++
      return statement.all(...values)
    },
  }))
}

test('a publish does not load more than the budget for a replay, which reads on from the file', () => {
  const file = TestFile.forTest()
  flood(file.open(), 400)
  file.close()
  const disk = { reads: 0 }
  const bus = file.open({ ringSize: 400, database: counted(file, disk) })
  const replay = bus.subscribe({ lastEventId: 0 })
  disk.reads = 0
  bus.publish({ type: 'tick' })
  expect(bus.lastEventId).toBe(401)
  // The log has about 60 rows.
  expect(disk.reads).toBeLessThan(15)
  expect(readAll(replay)).toEqual([...range(1, 400), 'replay_complete', 401])
})

test('events that are loaded for replays count toward the budget', async () => {
  const file = TestFile.forTest()
  const keys = range(1, 20).map(String)
  for (const key of keys) flood(file.open({}, key), 20)
  file.close()
  const buses = keys.map((key) => file.open({}, key))
  // The budget leaves the events of these quiet rooms only in the file.
  flood().close()
  const stalled = buses.map((bus) => {
    const replay = bus.subscribe({ lastEventId: 0 })
    const event = new WeakRef(bus.subscribe({ lastEventId: 1 }).tryNext() as object)
    return { replay, event }
  })
  for (const bus of buses) bus.close()
  await collect()
  expect(stalled.filter(({ event }) => event.deref()).length).toBeLessThan(10)
})

test('stalled replays together hold at most 32 MiB of rows, and lose no event to that', async () => {
  const file = TestFile.forTest()
  const writer = file.open()
  // Each takes about 0.75 MiB of memory.
  for (let n = 0; n < 6; n++) writer.publish({ type: 'objects', data: range(1, 14_000).map(() => ({})) })
  flood(writer)
  file.close()
  const bus = file.open()
  const stalled: { replay: Subscription; event: WeakRef<object> }[] = []
  for (let n = 0; n < 55; n++) {
    const replay = bus.subscribe({ lastEventId: 1 })
    stalled.push({ replay, event: new WeakRef(replay.tryNext() as object) })
    // The row cache empties, so the next replay gets a copy of its own.
    await vi.advanceTimersByTimeAsync(10_000)
  }
  await collect()
  expect(stalled.filter(({ event }) => event.deref()).length).toBeLessThan(45)
  expect(readAll(stalled[0]?.replay as Subscription)).toEqual([...range(3, 206), 'replay_complete'])
})

test('a crowd that reads in turns parses each row only a few times', () => {
  const file = TestFile.forTest()
  const writer = file.open()
  const data = range(1, 100).map(() => ({}))
  for (let n = 0; n < 200; n++) writer.publish({ type: 'objects', data })
  flood(writer)
  file.close()
  const disk = { reads: 0 }
  const bus = file.open({ database: counted(file, disk) })
  const replays = range(1, 60).map(() => bus.subscribe({ lastEventId: 1 }))
  disk.reads = 0
  for (let id = 2; id < 12; id++) {
    for (const replay of replays) {
      expect(replay.tryNext()?.id).toBe(id)
      // As the rows of other rooms would, this empties the row cache.
      vi.advanceTimersByTime(10_000)
    }
  }
  expect(disk.reads).toBeLessThanOrEqual(2 * replays.length)
})

test('after a release, the filter sees no event again', async () => {
  const bus = TestFile.forTest().open()
  const seen: number[] = []
  const subscription = bus.subscribe({
    maxQueued: 20,
    onEvicted: 'resume',
    warnings: false,
    filter: ({ id }) => seen.push(id) > 0,
  })
  flood(bus, 22)
  await turn()
  expect(subscription.queued).toBe(20)
  flood().close()
  expect(subscription.queued).toBe(0)
  expect(readAll(subscription)).toEqual(range(1, 22))
  expect(seen).toEqual(range(1, 22))
})
