/** Logs whose oldest events are only in the file. */

import { expect, test, vi } from 'vitest'
import { BusRegistry, EventBus, readHistory } from '../../../src/index.ts'
import { publishBytes } from '../../support/bus/bus.ts'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { type BusOptions, TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'
import { readAll } from '../../support/sqlite/read-all.ts'
import { useFakeClock } from '../log/scripted-log.ts'

useFakeClock()

/** 1.5 MB, which is more than a bus keeps in memory when it opens. */
function fill(bus: EventBus): void {
  for (let n = 0; n < 150; n++) bus.publish({ type: 'line', data: 'x'.repeat(10_000) })
}

function reopened(options: BusOptions = {}) {
  const file = TestFile.forTest()
  fill(file.open(options))
  file.close()
  const disk = { reads: 0, isBroken: false }
  const database = changed(new TestDatabase(file.path).database, (statement, sql) => ({
    all(...values) {
      if (disk.isBroken && sql.includes('_events')) throw new Error('disk I/O error')
      if (sql.includes('_events')) disk.reads++
      return statement.all(...values)
    },
  }))
  return { file, database, disk, ...file.observed({ ...options, database }) }
}

test.each<[string, (bus: EventBus) => void]>([
  ['eviction', fill],
  ['close', (bus) => bus.close()],
  ['a trim', (bus) => bus.trim(25)],
])('a reopened log replays like one in memory, also across %s', (_, interrupt) => {
  for (const limit of [{ ringSize: 140, maxQueuedBytes: 1e8 }, { maxRingBytes: 1_300_000 }]) {
    const options = { ...limit, maxQueued: 1000 }
    const model = new EventBus(options)
    fill(model)
    const [actual, expected] = [reopened(options).bus, model].map((bus) => {
      const { ringEvents, ringBytes } = bus.stats()
      const slow = bus.subscribe({ from: 'earliest', warnings: false })
      const first = slow.tryNext()?.id
      interrupt(bus)
      return [
        ringEvents,
        ringBytes,
        first,
        bus.stats().ringBytes,
        readAll(slow),
        readAll(bus.subscribe({ lastEventId: 0 })),
      ]
    })
    expect(actual).toEqual(expected)
  }
})

test('replays share the rows that they read, until a trim deletes them', async () => {
  const { bus, disk } = reopened()
  const all = readAll(bus.subscribe({ lastEventId: 0 }))
  disk.reads = 0
  for (let lastEventId = 0; lastEventId < 60; lastEventId += 3)
    expect(readAll(bus.subscribe({ lastEventId }))).toEqual(all.slice(lastEventId))
  expect(disk.reads).toBe(0)
  bus.trim(10)
  expect(readAll(bus.subscribe({ lastEventId: 0 }))).toEqual(['state_resync_required', ...all.slice(10)])
  expect((await readHistory(bus, { limit: 300 })).events.every(({ id }) => id > 10)).toBe(true)
})

test('only the newest megabyte is loaded, and rows that were read later are freed within 10 seconds', async () => {
  const { bus, disk } = reopened()
  const readsAfter = (lastEventId: number) => {
    disk.reads = 0
    readAll(bus.subscribe({ lastEventId }))
    return disk.reads
  }
  expect(readsAfter(70)).toBe(0)
  for (let n = 0; n < 3; n++) {
    expect(readsAfter(40)).toBeGreaterThan(0)
    await passWithTurns(10_000)
  }
})

test.each([{ ringSize: 150 }, { maxRingBytes: 1_507_000 }])(
  'a publish reads the file only once it would evict what a replay needs: %j',
  (limit) => {
    const { bus, disk } = reopened({ ...limit, maxQueued: 1000 })
    const slow = bus.subscribe({ lastEventId: 20, warnings: false })
    const readsOfPublishing = (count: number) => {
      disk.reads = 0
      for (let n = 0; n < count; n++) bus.publish({ type: 'line', data: 'x'.repeat(10_000) })
      return bus.lastEventId && disk.reads
    }
    expect([readsOfPublishing(20), bus.earliestAvailableId]).toEqual([0, 21])
    expect(readsOfPublishing(1)).toBeGreaterThan(0)
    readsOfPublishing(150)
    expect(readAll(slow)).toEqual([...range(21, 150), 'replay_complete', ...range(151, 321)])
  },
)

test.each([
  [4, false],
  [5, true],
])('a publish loads the events for %i replays: %s', (replays, loads) => {
  const { bus, disk } = reopened()
  for (const lastEventId of range(1, replays)) bus.subscribe({ lastEventId })
  disk.reads = 0
  bus.publish({ type: 'tick' })
  expect([bus.lastEventId, disk.reads > 0]).toEqual([151, loads])
})

test('a replay loses nothing to a read that fails only during a publish', () => {
  const { bus, disk } = reopened()
  const slow = bus.subscribe({ lastEventId: 0 })
  expect(slow.tryNext()?.id).toBe(1)
  disk.isBroken = true
  bus.publish({ type: 'tick' })
  expect(bus.lastEventId).toBe(151)
  disk.isBroken = false
  expect(readAll(slow)).toEqual([...range(2, 150), 'replay_complete', 151])
})

test('a bus that closes while its log is unreadable leaves no fault and no probe', async () => {
  const { file, database, bus, disk } = reopened()
  file.open({ database }, 'other')
  disk.isBroken = true
  readAll(bus.subscribe({ lastEventId: 0 }))
  await passWithTurns(0)
  bus.close()
  expect(vi.getTimerCount()).toBe(0)
  disk.isBroken = false
})

test('a file that cannot be read is unavailable, and recovers without traffic', async () => {
  const { bus, disk, reports } = reopened()
  const outages = () =>
    reports
      .splice(0)
      .map(({ type }) => type)
      .filter((type) => type.startsWith('backend_'))
  // The second outage affects a row that the first one has not cached.
  for (const lastEventId of [0, 20]) {
    disk.isBroken = true
    for (let n = 0; n < 3; n++) readAll(bus.subscribe({ lastEventId }))
    expect(bus.stats().backendAvailable).toBe(false)
    await passWithTurns(0)
    expect(outages()).toEqual(['backend_unavailable'])
    disk.isBroken = false
    await passWithTurns(1000)
    expect([outages(), bus.stats().backendAvailable]).toEqual([['backend_available'], true])
  }
})

test.each(['eviction', 'close', 'a failed read'])(
  'under maxTotalBytes, a replay announces the stored events that it loses to %s',
  (cause) => {
    const file = TestFile.forTest()
    let isBroken = false
    const database = changed(new TestDatabase(file.path).database, (statement) => ({
      run: (...values) => statement.run(...values),
      all(...values) {
        if (isBroken) throw new Error('disk I/O error')
        return statement.all(...values)
      },
    }))
    const reports: string[] = []
    const bus = new BusRegistry({
      // Room for three events.
      maxTotalBytes: 3000,
      create: () => file.open({ database, ringSize: 6, onDiagnostic: ({ type }) => reports.push(type) }),
    }).get('room')
    for (let n = 0; n < 6; n++) publishBytes(bus, 180)
    const subscription = bus.subscribe({ lastEventId: 0, filter: ({ id }) => id <= 6 })
    expect(subscription.tryNext()?.id).toBe(1)
    if (cause === 'eviction') for (let n = 0; n < 12; n++) publishBytes(bus, 180)
    else if (cause === 'close') bus.close()
    else isBroken = true
    expect(readAll(subscription)).toEqual(['state_resync_required', 4, 5, 6, 'replay_complete'])
    expect(reports.includes('callback_error')).toBe(isBroken)
    isBroken = false
  },
)
