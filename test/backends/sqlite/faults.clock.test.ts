import { statSync, writeFileSync } from 'node:fs'
import { describe, expect, test, vi } from 'vitest'
import { createSqliteBus, type SqliteDatabase } from '../../../src/backends/sqlite/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { Program } from '../../support/programs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, failing, TestDatabase } from '../../support/sqlite/database.ts'

/** The error that opening a bus throws. */
function refusal(open: () => unknown): { code: string; message: string } {
  try {
    open()
  } catch (error) {
    return error as { code: string; message: string }
  }
  throw new Error('the bus was opened')
}

function settingsOf(database: SqliteDatabase): unknown[] {
  const names = ['journal_mode', 'locking_mode', 'synchronous', 'busy_timeout']
  return names.map((name) => database.prepare(`PRAGMA main.${name}`).all()[0])
}

function onFailingDisk() {
  const file = TestFile.forTest()
  const { disk, database } = failing(new TestDatabase(file.path))
  return { file, disk, database, ...file.observed({ database }) }
}

vi.setConfig({ testTimeout: 30_000 })

describe('a second process', () => {
  test('is refused, with the name of what several share', async () => {
    const file = TestFile.forTest()
    const holder = await Program.start('backends/sqlite/programs/holder.ts', file.path)
    const { epoch } = await holder.said<{ epoch: string }>()
    const { code, message } = refusal(() => file.open())
    expect(code).toBe('file_in_use')
    expect(message).toContain('resumable-bus/redis')
    file.close()

    holder.kill()
    await holder.over
    const bus = file.open()
    expect([bus.epoch, bus.lastEventId]).toEqual([epoch, 1])
  })
})

describe('at the door', () => {
  test.each([
    ['file_damaged', 'of text', (file: TestFile) => writeFileSync(file.path, 'events '.repeat(1000))],
    [
      'file_damaged',
      'that lacks events',
      (file: TestFile) =>
        file.change("UPDATE resumable_bus_events SET json = '[]' WHERE json LIKE '%\"id\":2,%'"),
    ],
    [
      'file_damaged',
      'whose events are no JSON',
      (file: TestFile) => file.change("UPDATE resumable_bus_events SET json = 'x'"),
    ],
    [
      'file_damaged',
      'whose text is no UTF-8',
      (file: TestFile) =>
        file.change("UPDATE resumable_bus_events SET json = CAST(json || x'ff' AS TEXT) WHERE place % 2 = 1"),
    ],
    [
      'file_damaged',
      'with other JSON than events',
      (file: TestFile) => file.change("UPDATE resumable_bus_events SET json = '[null]'"),
    ],
    [
      'file_too_new',
      'of a later version',
      (file: TestFile) => file.change('UPDATE resumable_bus_file SET version = 2'),
    ],
  ])('%s: a file %s', async (expected, _what, spoil) => {
    const file = TestFile.forTest()
    const bus = file.open()
    for (let n = 0; n < 3; n++) await bus.publish({ type: 'tick' })
    file.close()
    spoil(file)
    const { size } = statSync(file.path)
    expect(refusal(() => file.open()).code).toBe(expected)
    file.close()
    expect(statSync(file.path).size).toBe(size)
  })
})

test('a file that SQLite cannot lock, since it may only be read, is called so', () => {
  const refuse = () => {
    throw Object.assign(new Error('disk I/O error'), { errcode: 3850 })
  }
  const database = { exec: refuse, prepare: refuse, close: refuse }
  expect(refusal(() => createSqliteBus({ database, key: 'bus' })).code).toBe('file_read_only')
})

test('a file that was refused is free, though its database is still open', () => {
  const file = TestFile.forTest()
  publish(file.open(), 1)
  file.close()
  const { database } = new TestDatabase(file.path)
  database.exec('UPDATE resumable_bus_file SET version = 2')
  expect(refusal(() => createSqliteBus({ database, key: 'bus' })).code).toBe('file_too_new')
  file.change('UPDATE resumable_bus_file SET version = 1')
  expect(publish(file.open(), 1)).toEqual([2])
  file.close()
  database.close()
})

test.each([
  ['file_full', 'max_page_count = 40', 'max_page_count = 100000'],
  ['file_read_only', 'query_only = ON', 'query_only = OFF'],
])('%s: what SQLite says while a bus is open is why publish returns undefined', async (code, limit, free) => {
  const file = TestFile.forTest()
  const { database } = new TestDatabase(file.path)
  const { bus, reports } = file.observed({ database })
  const live = bus.subscribe({ maxQueued: 1000 })
  await bus.publish({ type: 'tick' })
  database.exec(`PRAGMA ${limit}`)
  let lastId = 1
  while (reports.length === 0) {
    lastId = bus.publish({ type: 'tick', data: 'x'.repeat(2000) })?.id ?? lastId
    await undefined
  }
  expect(reports).toMatchObject([{ type: 'event_rejected', reason: 'not_stored', error: { code } }])
  database.exec(`PRAGMA ${free}`)
  expect(bus.publish({ type: 'tick' })?.id).toBe(lastId + 1)
  expect(await framesOf(live)).toEqual(Array.from({ length: lastId + 1 }, (_, index) => index + 1))
  file.close()
  database.close()
})

describe('a file that takes nothing any more', () => {
  test('has publish return undefined and say why; what is stored stays readable, and publishing goes on later', async () => {
    const { bus, reports, disk } = onFailingDisk()
    publish(bus, 2)
    await undefined
    disk.isFull = true
    for (let n = 0; n < 2; n++) expect(bus.publish({ type: 'tick' })).toBeUndefined()
    expect(reports).toMatchObject(
      [1, 2].map(() => ({
        type: 'event_rejected',
        reason: 'not_stored',
        eventType: 'tick',
        error: { code: 'file_full' },
      })),
    )
    expect(await framesOf(bus.subscribe({ lastEventId: 0 }))).toEqual([1, 2, complete(2, 2)])
    disk.isFull = false
    expect(bus.publish({ type: 'tick' })?.id).toBe(3)
  })

  test('holds events back whose publish had returned, and gives them out once they are stored, under their ids', async () => {
    const { bus, reports, disk } = onFailingDisk()
    const live = bus.subscribe()
    expect(bus.publish({ type: 'stored' })?.id).toBe(1)
    disk.isFull = true
    expect([2, 3].map(() => bus.publish({ type: 'late' })?.id)).toEqual([2, 3])
    expect(await framesOf(live)).toEqual([1])
    expect(bus.publish({ type: 'refused' })).toBeUndefined()
    expect(bus.lastEventId).toBe(1)
    disk.isFull = false
    expect(bus.publish({ type: 'next' })?.id).toBe(4)
    expect(await framesOf(live)).toEqual([2, 3, 4])
    expect(reports.map(({ type }) => type)).toEqual([
      'backend_unavailable',
      'event_rejected',
      'backend_available',
    ])
  })

  test('ends after the events whose publish had returned, and opens no other bus before', async () => {
    const { file, bus, disk, database } = onFailingDisk()
    const live = bus.subscribe()
    bus.publish({ type: 'stored' })
    disk.isFull = true
    bus.publish({ type: 'last' })
    bus.end()
    expect([bus.ended, bus.publish({ type: 'late' })]).toEqual([false, undefined])
    for (const key of ['bus', 'another']) {
      expect(refusal(() => file.open({ database }, key)).code).toBe('file_full')
    }
    disk.isFull = false
    const other = file.open({ database })
    expect([bus.ended, other.ended, other.lastEventId]).toEqual([true, true, 2])
    expect(await framesOf(live)).toEqual([1, 2, DONE])
  })

  test('opens no bus whose end it has not taken', async () => {
    const { file, bus, disk, database } = onFailingDisk()
    const another = file.open({ database }, 'another')
    publish(bus, 1)
    await undefined
    disk.isFull = true
    bus.end()
    expect(another.publish({ type: 'refused' })).toBeUndefined()
    bus.close()
    expect(refusal(() => file.open({ database })).code).toBe('file_full')
    disk.isFull = false
    expect(file.open({ database }).ended).toBe(true)
  })

  test('takes all events but one that is too large for SQLite', async () => {
    const { bus, reports, disk } = onFailingDisk()
    const live = bus.subscribe()
    disk.maxLength = 100_000
    const ids = [10, 10, 200_000, 10].map(
      (length) => bus.publish({ type: 'x', data: 'x'.repeat(length) })?.id,
    )
    expect(ids).toEqual([1, 2, undefined, 3])
    expect(await framesOf(live)).toEqual([1, 2, 3])
    expect(reports).toMatchObject([{ type: 'event_rejected', reason: 'not_stored' }])
  })

  test('is tried again each second, also when nobody publishes', async () => {
    vi.useFakeTimers()
    try {
      const file = TestFile.forTest()
      const { disk, database } = failing(new TestDatabase(file.path))
      const { bus } = file.observed({ database })
      const live = bus.subscribe()
      bus.publish({ type: 'stored' })
      disk.isFull = true
      bus.publish({ type: 'late' })
      await vi.advanceTimersByTimeAsync(5000)
      expect(await framesOf(live)).toEqual([1])
      disk.isFull = false
      await vi.advanceTimersByTimeAsync(1000)
      expect(await framesOf(live)).toEqual([2])
    } finally {
      vi.useRealTimers()
    }
  })
})

describe('what `onDiagnostic` publishes', () => {
  test('gets an id of its own', async () => {
    const file = TestFile.forTest()
    const { disk, database } = failing(new TestDatabase(file.path))
    const bus = file.open({
      database,
      onDiagnostic: ({ type }) => type === 'backend_available' && bus.publish({ type }),
    })
    const live = bus.subscribe()
    bus.publish({ type: 'stored' })
    disk.isFull = true
    bus.publish({ type: 'late' })
    await undefined
    disk.isFull = false
    bus.publish({ type: 'next' })
    bus.publish({ type: 'last' })
    expect(await framesOf(live)).toEqual([1, 2, 3, 4, 5])
    file.close()
    database.close()
    expect(file.open().lastEventId).toBe(5)
  })

  test('does not come back as a diagnostic, again and again, from a file that takes nothing', () => {
    const file = TestFile.forTest()
    const { disk, database } = failing(new TestDatabase(file.path))
    const bus = file.open({ database, onDiagnostic: ({ type }) => bus.publish({ type }) })
    disk.isFull = true
    expect(bus.publish({ type: 'lost' })).toBe(undefined)
    expect(bus.stats().rejected).toBe(2)
    disk.isFull = false
    expect(bus.publish({ type: 'stored' })?.id).toBe(1)
    file.close()
    database.close()
  })
})

describe('a database that cannot be used', () => {
  test.each<[string, (database: SqliteDatabase) => SqliteDatabase, RegExp]>([
    [
      'since it returns rows as arrays',
      (database) =>
        changed(database, (statement) => ({
          all: (...values) => statement.all(...values).map((row) => Object.values(row as object)),
        })),
      /rows as objects/,
    ],
    [
      'since its texts are in UTF-16',
      (database) => {
        database.exec("PRAGMA encoding = 'UTF-16'")
        return database
      },
      /UTF-8/,
    ],
  ])('%s, is refused, and not held', (_, open, reason) => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const { code, message } = refusal(() => file.open({ database: open(database) }))
    expect([code, message]).toEqual(['file_unavailable', expect.stringMatching(reason)])
    database.close()
    expect(file.open().lastEventId).toBe(0)
  })
})

describe('in a transaction of the user', () => {
  test.each<[string, (database: TestDatabase) => SqliteDatabase]>([
    ['', ({ database }) => database],
    [', also if the library does not tell of it', (database) => failing(database).database],
  ])('an event waits for its end, and does not go with a rollback%s', async (_, open) => {
    const file = TestFile.forTest()
    const database = open(new TestDatabase(file.path))
    const { bus, reports } = file.observed({ database })
    const live = bus.subscribe()
    database.exec('BEGIN')
    expect(bus.publish({ type: 'tick' })?.id).toBe(1)
    expect(refusal(() => file.open({ database }, 'another')).code).toBe('file_in_use')
    // Also where it is open for longer than a turn.
    expect(await framesOf(live)).toEqual([])
    database.exec('ROLLBACK')
    expect(bus.publish({ type: 'tick' })?.id).toBe(2)
    expect(await framesOf(live)).toEqual([1, 2])
    expect(reports.map(({ type }) => type)).toEqual(['backend_unavailable', 'backend_available'])
    file.close()
    database.close()
    expect(file.open().lastEventId).toBe(2)
  })

  test('no event is deleted, since a rollback would bring it back before a gap', async () => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const bus = file.open({ database, ringSize: 1 })
    await publish(bus, 1)
    publish(bus, 1)
    database.exec('BEGIN')
    expect(bus.lastEventId).toBe(2)
    database.exec('ROLLBACK')
    for (let n = 0; n < 3; n++) await publish(bus, 1)
    expect(file.open({ database }).lastEventId).toBe(5)
    file.close()
    database.close()
  })

  test('an end waits for the end of the turn, as an event does', async () => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const { bus, reports } = file.observed({ database })
    const live = bus.subscribe()
    database.exec('BEGIN')
    bus.end()
    expect([bus.lastEventId, bus.ended]).toEqual([0, false])
    database.exec('COMMIT')
    await undefined
    expect([await framesOf(live), reports]).toEqual([[DONE], []])
    file.close()
    database.close()
  })

  test('no bus is opened, and the database stays as it is', () => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const before = settingsOf(database)
    database.exec('BEGIN')
    expect(refusal(() => file.open({ database })).code).toBe('file_in_use')
    database.exec('COMMIT')
    expect(settingsOf(database)).toEqual(before)
    database.close()
  })

  test('a bus that is closed has its events in it', () => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const bus = file.open({ database })
    const other = file.open({ database }, 'another')
    database.exec('BEGIN')
    for (const one of [bus, other]) one.publish({ type: 'tick' })
    file.close()
    database.exec('COMMIT')
    const next = file.killed()
    database.close()
    expect([next.open().lastEventId, next.open({}, 'another').lastEventId]).toEqual([1, 1])
  })
})

test('a database has the settings of its user again when its last bus is closed', () => {
  const file = TestFile.forTest()
  const { database } = new TestDatabase(file.path)
  for (const setting of ['journal_mode = WAL', 'synchronous = NORMAL', 'busy_timeout = 4321']) {
    database.exec(`PRAGMA ${setting}`)
  }
  const before = settingsOf(database)
  publish(file.open({ database }), 1)
  expect(settingsOf(database)).not.toEqual(before)
  file.close()
  expect(settingsOf(database)).toEqual(before)
  database.close()
})

test('a bus whose database was closed first can still be closed, and does not throw', async () => {
  const file = TestFile.forTest()
  const { database } = new TestDatabase(file.path)
  const bus = file.open({ database })
  const live = bus.subscribe()
  publish(bus, 1)
  database.close()
  for (let n = 0; n < 2; n++) await bus.publish({ type: 'late' })
  expect(bus.lastEventId).toBeGreaterThan(0)
  bus.close()
  for await (const { id } of live) expect(id).toBeGreaterThan(0)
})

test('names that UTF-8 cannot carry are refused, since two of them would be one in the file', () => {
  const file = TestFile.forTest()
  expect(() => file.open({}, '\ud800')).toThrow(
    expect.objectContaining({
      name: 'RangeError',
      code: 'invalid_argument',
      message: 'key must be valid Unicode',
    }),
  )
  const names = ['a', 'a\0b', 'a\0c', 'é', 'e\u0301', 'A', ' a', '\u{1f68c}']
  for (const [index, name] of names.entries()) publish(file.open({}, name), index)
  file.close()
  expect(names.map((name) => file.open({}, name).lastEventId)).toEqual(names.map((_, index) => index))
})
