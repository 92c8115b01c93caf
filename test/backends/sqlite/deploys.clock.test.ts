import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { BusRegistry, type EventBus } from '../../../src/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { pass } from '../../support/clock.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { failing, TestDatabase } from '../../support/sqlite/database.ts'

// A machine that has been up for decades, and follows the fake clock.
vi.mock('node:os', async (original) => ({ ...(await original<object>()), uptime: () => Date.now() / 1000 }))
vi.setConfig({ testTimeout: 30_000 })
beforeEach(() => void vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] }))
afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

const ttlMs = 10_000
const countOf = (bus: EventBus) =>
  createProjection(bus, { initial: 0, reduce: (n) => n + 1, storeAs: 'count' })

function shared() {
  const file = TestFile.forTest()
  return { file, ...failing(new TestDatabase(file.path)) }
}

describe('ttlMs', () => {
  test.each(['closed', 'killed'])('continues on another machine, after a process was %s', async (how) => {
    const file = TestFile.forTest()
    file.open({}, 'stays')
    await pass(5 * ttlMs)
    file.open({ ttlMs }).close()
    if (how === 'closed') file.close()
    const moved = file.killed()
    moved.change("UPDATE resumable_bus_file SET boot = 'another'")
    moved.open({}, 'stays')
    await pass(ttlMs - 1)
    expect(moved.killed().keys()).toEqual(['bus', 'stays'])
    await pass(1)
    expect(moved.killed().keys()).toEqual(['stays'])
  })

  test.each(['a transaction', 'a full disk'])(
    'applies after %s has blocked closing or deleting',
    async (cause) => {
      vi.spyOn(console, 'error').mockImplementation(() => {})
      const { file, disk, database } = shared()
      file.open({ database }, 'stays')
      file.open({ database, ttlMs }, 'closed before').close()
      const bus = file.open({ database, ttlMs })
      if (cause === 'a transaction') database.exec('BEGIN')
      else disk.isFull = true
      bus.close()
      await pass(2 * ttlMs)
      if (cause === 'a transaction') database.exec('ROLLBACK')
      else disk.isFull = false
      await pass(2000)
      expect(file.killed().keys()).toEqual(['stays'])
    },
  )

  test('applies to a key that was open when its process was killed', async () => {
    const file = TestFile.forTest()
    file.open({ ttlMs })
    const next = file.killed()
    next.open({}, 'stays')
    await pass(ttlMs)
    expect(next.killed().keys()).toEqual(['stays'])
  })

  test('spares a key that was last opened, not closed, in a transaction', async () => {
    const { file, database } = shared()
    file.open({ database }, 'stays')
    file.open({ database, ttlMs }).close()
    database.exec('BEGIN')
    file.open({ database, ttlMs }).close()
    const bus = file.open({ database, ttlMs })
    database.exec('COMMIT')
    await pass(2 * ttlMs)
    expect(file.killed().open().epoch).toBe(bus.epoch)
  })

  test('spares a key whose events wait for the file', async () => {
    const { file, disk, database } = shared()
    file.observed({ database }, 'stays')
    const { bus } = file.observed({ database, ttlMs })
    publishNotes(bus, 1)
    disk.maxLength = 100
    bus.publish({ type: 'note', data: 'note-2'.padEnd(200) })
    bus.close()
    await pass(2 * ttlMs)
    expect(file.notes()).toEqual([1])
  })
})

describe('maxAgeMs', () => {
  test('does not delete an event with an older one of its turn', async () => {
    const file = TestFile.forTest()
    const bus = file.open({ maxAgeMs: 5000 })
    publishNotes(bus, 1, 2)
    vi.setSystemTime(Date.now() + 50)
    publishNotes(bus, 3)
    file.close()
    await pass(4999)
    expect(file.open({ maxAgeMs: 5000 }).earliestAvailableId).toBe(3)
  })

  test('of a bus that closes in a transaction no longer applies', async () => {
    const { file, database } = shared()
    const strict = file.open({ database, maxAgeMs: 5000 })
    publishNotes(file.open({ database }), 1)
    database.exec('BEGIN')
    strict.close()
    database.exec('ROLLBACK')
    await pass(10_000)
    expect(file.notes()).toEqual([1])
  })

  test('applies to rows that replays share', async () => {
    const file = TestFile.forTest()
    const bus = new BusRegistry({ maxTotalBytes: 1, create: () => file.open({ maxAgeMs: 5000 }) }).get('bus')
    publishNotes(bus, 1, 3)
    expect(await framesOf(bus.subscribe({ lastEventId: 0 }))).toEqual([1, 2, 3, complete(3, 3)])
    const slow = bus.subscribe({ lastEventId: 0 })
    vi.setSystemTime(Date.now() + 5000)
    expect([slow.tryNext()?.type, slow.tryNext()?.type]).toEqual(['state_resync_required', 'replay_complete'])
  })
})

describe.each(['COMMIT', 'ROLLBACK'])('in a transaction that ends with %s', (end) => {
  test.each([
    ['another room is open', 'DELETE'],
    ['no room is open', 'DELETE'],
    ['no room is open', 'WAL'],
  ])('an existing room opens with its state and stays, if %s (journal %s)', async (others, journal) => {
    const { file, database } = shared()
    database.exec(`PRAGMA journal_mode = ${journal}; CREATE TABLE own (n)`)
    if (others === 'another room is open') file.open({ database }, 'other')
    const options = { database, ttlMs, durability: 'machine' } as const
    const before = file.open(options)
    countOf(before)
    publish(before, 2)
    before.close()

    database.exec('BEGIN; INSERT INTO own VALUES (1)')
    const { bus } = file.observed({ ...options, maxAgeMs: 10 * ttlMs })
    const client = bus.subscribe({ lastEventId: 1, epoch: before.epoch })
    expect([countOf(bus).value, await framesOf(client)]).toEqual([2, [2, complete(1, 2)]])
    bus.publish({ type: 'tick' })
    database.exec(`INSERT INTO own VALUES (2); ${end}`)
    await pass(2 * ttlMs)
    expect(await framesOf(client)).toEqual([3])
    const after = file.killed().open()
    expect([after.epoch, after.earliestAvailableId, countOf(after).value]).toEqual([before.epoch, 1, 3])
    expect(database.prepare('SELECT n FROM own').all()).toHaveLength(end === 'COMMIT' ? 2 : 0)
  })

  test('a room that is reopened gets its pending events and its end once', async () => {
    const { file, database } = shared()
    file.open({ database }, 'other')
    const before = file.open({ database })
    database.exec('BEGIN')
    before.publish({ type: 'tick' })
    before.close()
    const bus = file.open({ database })
    expect(bus.publish({ type: 'tick' })?.id).toBe(2)
    bus.end()
    const client = file.open({ database }).subscribe()
    database.exec(end)
    await pass(0)
    expect(await framesOf(client)).toEqual([1, 2, DONE])
  })
})

test('no bus opens on events that a rollback could still undo', () => {
  const { file, database } = shared()
  const before = file.open({ database })
  database.exec('BEGIN')
  publishNotes(before, 1)
  before.close()
  expect(() => file.open({ database })).toThrow(expect.objectContaining({ code: 'file_in_use' }))
  database.exec('COMMIT')
  expect(file.open({ database }).lastEventId).toBe(1)
  database.exec('BEGIN')
  expect(file.open({ database }).lastEventId).toBe(1)
  database.exec('COMMIT')
})

test('a file that may have lost events does not open in a transaction, which could undo its new epoch', () => {
  const file = TestFile.forTest()
  file.open()
  const next = file.killed()
  next.change("UPDATE resumable_bus_file SET boot = 'another'")
  const { database } = new TestDatabase(next.path)
  database.exec('BEGIN')
  expect(() => next.open({ database })).toThrow(expect.objectContaining({ code: 'file_in_use' }))
  database.close()
})

test('a file that is first opened in a transaction is locked, and gets its settings back', async () => {
  const { file, database } = shared()
  const settings = () =>
    ['journal_mode', 'locking_mode'].map((name) => database.prepare(`PRAGMA main.${name}`).all())
  const before = settings()
  file.open({ database }).close()
  database.exec('BEGIN')
  const bus = file.open({ database })
  database.exec('COMMIT')
  const other = new TestDatabase(file.path)
  expect(() => other.database.exec('PRAGMA busy_timeout = 0; CREATE TABLE intruder (id)')).toThrow(/locked/)
  other.close()
  await publish(bus, 1)
  bus.close()
  expect(settings()).toEqual(before)
})

test('an event that is too large for SQLite is no outage, and a real outage leaves no timer after close', async () => {
  const { file, disk, database } = shared()
  const { bus } = file.observed({ database, maxAgeMs: 5000 })
  await publish(bus, 1)
  disk.maxLength = 100
  bus.publish({ type: 'tick', data: 'x'.repeat(200) })
  expect(bus.stats()).toMatchObject({ rejected: 1, backendAvailable: true })
  disk.isFull = true
  bus.publish({ type: 'tick' })
  await pass(0)
  expect(bus.stats()).toMatchObject({ rejected: 2, backendAvailable: false })
  bus.close()
  expect(vi.getTimerCount()).toBe(0)
})

test.each([
  ['max_page_count = 40', 'max_page_count = 100000'],
  ['query_only = ON', 'query_only = OFF'],
])('%s is one outage, which ends without traffic', async (limit, free) => {
  const { file, database } = shared()
  const { bus, reports } = file.observed({ database })
  const health = () => [
    bus.stats().backendAvailable,
    ...reports.map(({ type }) => type).filter((type) => type !== 'event_rejected'),
  ]
  database.exec(`PRAGMA ${limit}`)
  while (bus.stats().rejected < 5) {
    bus.publish({ type: 'tick', data: 'x'.repeat(2000) })
    await pass(1500)
  }
  expect(health()).toEqual([false, 'backend_unavailable'])
  database.exec(`PRAGMA ${free}`)
  await pass(1000)
  expect(health()).toEqual([true, 'backend_unavailable', 'backend_available'])
  const after = file.killed().open()
  expect([after.epoch, after.lastEventId]).toEqual([bus.epoch, bus.lastEventId])
})
