/** A bus on the user's connection leaves their writes, their durability and their other databases alone. */

import { describe, expect, test } from 'vitest'
import type { SqliteBus, SqliteDatabase } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { scalar, withCode } from '../../support/sqlite/app.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { CAN_SHARE, changed } from '../../support/sqlite/database.ts'
import { nextFrames } from '../../support/sqlite/frames.ts'
import { BINDING_WRAPPERS } from '../../support/wrappers.ts'

function connect(file: TestFile, sql = 'PRAGMA busy_timeout = 0'): SqliteDatabase {
  const database = file.connect()
  database.exec(sql)
  return database
}

function iterate(database: SqliteDatabase, sql: string): Iterable<unknown> {
  const statement = database.prepare(sql) as unknown as { iterate(): Iterable<unknown> }
  return statement.iterate()
}

/** More rows than libsql fetches at a time. */
const JOBS =
  'CREATE TABLE jobs AS WITH n(id) AS (SELECT 1 UNION SELECT id + 1 FROM n LIMIT 250) SELECT id FROM n'
const COUNT = 'SELECT count(*) FROM jobs'

test.each([
  ['process', 1],
  ['machine', 2],
] as const)('durability %s applies to our commits only', async (durability, ours) => {
  const file = TestFile.forTest()
  const database = connect(file, `${JOBS}; PRAGMA busy_timeout = 4321`)
  const synchronous = () => scalar(database, 'PRAGMA synchronous')
  const seen = new Set()
  const watched = changed(database, (statement, sql) => ({
    run(...values) {
      if (/INTO \S*_events/.test(sql)) seen.add(synchronous())
      return statement.run(...values)
    },
  }))
  const before = synchronous()
  const bus = file.open({ database: watched, durability })
  expect([synchronous(), scalar(database, 'PRAGMA busy_timeout')]).toEqual([before, 4321])
  for (const theirs of [0, 2, 1, 3]) {
    database.exec(`PRAGMA synchronous = ${theirs}`)
    await publishNotes(bus, 1, 3)
    expect(synchronous()).toBe(theirs)
  }
  await bus.close()
  expect([synchronous(), [...seen]]).toEqual([3, [ours]])
})

describe.each(['delete', 'wal'])('with journal_mode %s', (mode) => {
  test.each(['delete', 'wal'])(
    'an attached database in %s mode is neither changed nor locked',
    async (attachedMode) => {
      const [file, attached] = [TestFile.forTest(), TestFile.forTest()]
      const other = connect(attached, `PRAGMA journal_mode = ${attachedMode}; ${JOBS}; BEGIN IMMEDIATE`)
      const database = connect(file, `PRAGMA journal_mode = ${mode}; ATTACH '${attached.path}' AS aux`)
      const pragmas = [
        'main.journal_mode',
        'aux.journal_mode',
        'aux.locking_mode',
        'aux.synchronous',
        'locking_mode',
      ]
      const settings = () => pragmas.map((name) => scalar(database, `PRAGMA ${name}`))
      const before = settings()
      const bus = file.open({ database })
      await publishNotes(bus, 1, 2)
      expect(settings()).toEqual(before)
      other.exec('DELETE FROM jobs; COMMIT')
      await bus.close()
      expect(settings()).toEqual(before)
      connect(file).exec('CREATE TABLE successor (id)')
    },
  )
})

test('a temporary table with one of our names is left alone', async () => {
  const file = TestFile.forTest()
  const database = connect(file, 'CREATE TEMP TABLE resumable_bus_events (place, json)')
  const bus = file.open({ database })
  await publishNotes(bus, 1, 2)
  await bus.close()
  expect([
    scalar(database, 'SELECT count(*) FROM temp.resumable_bus_events'),
    file.open({ database }).lastEventId,
  ]).toEqual([0, 2])
})

describe.each([
  ['SELECT id FROM jobs', 250],
  ['DELETE FROM jobs RETURNING id', 0],
])('while iterating over %s', (sql, left) => {
  test('events are accepted, and stored after the loop', async () => {
    const file = TestFile.forTest()
    const database = connect(file, JOBS)
    const buses = ['a', 'b'].map((key) => file.open({ database }, key))
    const published = []
    for (const _ of iterate(database, sql))
      published.push(...buses.map((bus) => bus.publish({ type: 'due' })))
    await Promise.all(published)
    expect([...buses.map((bus) => bus.lastEventId), scalar(database, COUNT)]).toEqual([250, 250, left])
  })

  test('closing the last bus loses nothing, and frees the file after the loop', async () => {
    const file = TestFile.forTest()
    const database = connect(file, JOBS)
    const bus = file.open({ database })
    for (const _ of iterate(database, sql)) {
      bus.publish({ type: 'due' })
      bus.close()
    }
    await bus.close()
    expect(scalar(connect(file), COUNT)).toBe(left)
    expect(file.open({ database, readOnly: true }).lastEventId).toBe(1)
  })

  test('the first bus opens or is refused, and the loop is unharmed', async () => {
    const file = TestFile.forTest()
    const database = connect(file, JOBS)
    let rows = 0
    for (const _ of iterate(database, sql)) {
      try {
        if (rows++ === 0) void file.open({ database }).close()
      } catch (error) {
        expect(error).toEqual(withCode('file_in_use'))
      }
    }
    await file.open({ database }).close()
    expect([rows, scalar(connect(file), COUNT)]).toEqual([250, left])
  })
})

test('closing the last bus in a transaction frees the file after it', async () => {
  const file = TestFile.forTest()
  const database = connect(file, JOBS)
  const bus = file.open({ database })
  database.exec('BEGIN; DELETE FROM jobs')
  bus.close()
  database.exec('COMMIT')
  await bus.close()
  expect(scalar(connect(file), COUNT)).toBe(0)
  expect(scalar(database, 'PRAGMA journal_mode')).toBe(CAN_SHARE ? 'wal' : 'delete')
})

describe.each(['COMMIT', 'ROLLBACK'])('in a transaction that ends with %s', (end) => {
  test.each<[string, (database: SqliteDatabase) => SqliteDatabase]>([
    ['tells', (database) => database],
    ['does not tell', (database) => changed(database, () => ({}))],
  ])('events and the end wait for it, if the library %s of it', async (_, wrap) => {
    const file = TestFile.forTest()
    const database = wrap(file.connect())
    const { bus, reports } = file.observed({ database })
    const live = bus.subscribe()
    database.exec('BEGIN')
    const writes = [bus.publish({ type: 'tick' }), bus.end()]
    await new Promise(setImmediate)
    expect([bus.lastEventId, bus.ended]).toEqual([0, false])
    database.exec(end)
    await Promise.all(writes)
    expect([await nextFrames(live, 2), reports]).toEqual([[1, DONE], []])
    expect(file.killed().open()).toMatchObject({ lastEventId: 1, ended: true })
  })

  test.each(['another room', 'no room'])(
    'a room opens with its state and stays, if %s is open',
    async (others) => {
      const file = TestFile.forTest()
      const database = connect(file, 'CREATE TABLE own (n)')
      if (others === 'another room') file.open({ database }, 'other')
      const options = { database, ttlMs: 60_000, durability: 'machine' } as const
      const countOn = async (bus: SqliteBus) => {
        const count = createProjection(bus, { initial: 0, reduce: (n) => n + 1, storeAs: 'count' })
        await count.ready
        return count.value
      }
      const before = file.open(options)
      await countOn(before)
      await publishNotes(before, 1, 2)
      await before.close()

      database.exec('BEGIN; INSERT INTO own VALUES (1)')
      const bus = file.open({ ...options, maxAgeMs: 600_000 })
      const client = bus.subscribe({ lastEventId: 1, epoch: before.epoch })
      expect([await countOn(bus), await nextFrames(client, 2)]).toEqual([2, [2, complete(1, 2)]])
      void bus.publish({ type: 'tick' })
      database.exec(`INSERT INTO own VALUES (2); ${end}`)
      expect(await nextFrames(client, 1)).toEqual([3])
      const after = file.killed()
      const next = after.open({ database: after.connect() })
      expect([next.epoch, await countOn(next)]).toEqual([before.epoch, 3])
      expect(scalar(database, 'SELECT count(*) FROM own')).toBe(end === 'COMMIT' ? 2 : 0)
    },
  )

  test('a new room keeps the epoch that it has opened with', async () => {
    const file = TestFile.forTest()
    const database = file.connect()
    file.open({ database }, 'other')
    database.exec('BEGIN')
    const bus = file.open({ database })
    const [epoch, client] = [bus.epoch, bus.subscribe({ lastEventId: 0 })]
    expect(await nextFrames(client, 1)).toEqual([complete(0)])
    database.exec(end)
    await publishNotes(bus, 1)
    expect([await nextFrames(client, 1), file.killed().open().epoch]).toEqual([[1], epoch])
  })
})

test('a publish is not starved by transactions that follow each other without a pause', async () => {
  const file = TestFile.forTest()
  const database = file.connect()
  const bus = file.open({ database })
  for (let n = 0; n < 20; n++) {
    void bus.publish({ type: 'tick' })
    database.exec('BEGIN')
    await new Promise(setImmediate)
    database.exec('COMMIT')
  }
  expect(bus.lastEventId).toBeGreaterThanOrEqual(10)
})

test('a file that may have lost events does not open in a transaction, which could undo its new epoch', async () => {
  const file = TestFile.forTest()
  await publishNotes(file.open(), 1)
  const next = file.killed()
  next.change("UPDATE resumable_bus_file SET boot = 'another'")
  const database = connect(next, 'BEGIN')
  expect(() => next.open({ database })).toThrow(withCode('file_in_use'))
})

test.each(BINDING_WRAPPERS)('a database behind a Proxy that %s stores events', async (_, wrap) => {
  const file = TestFile.forTest()
  const database = wrap(file.connect())
  for (const id of [1, 3]) {
    const bus = file.open({ database })
    expect(await bus.publish({ type: 'said' })).toMatchObject({ id })
    expect(bus.publishIn(database, { type: 'said' })).toBe(true)
    await bus.close()
  }
})
