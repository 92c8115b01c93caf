/** A bus on the user's connection leaves their writes, their durability and their other databases alone. */

import { describe, expect, onTestFinished, test } from 'vitest'
import type { SqliteDatabase } from '../../../src/backends/sqlite/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'

function connect(file: TestFile, sql = 'PRAGMA busy_timeout = 0'): SqliteDatabase {
  const connection = new TestDatabase(file.path)
  onTestFinished(() => {
    file.close()
    connection.close()
  })
  connection.database.exec(sql)
  return connection.database
}

function scalar(database: SqliteDatabase, sql: string): unknown {
  return Object.values(database.prepare(sql).all()[0] as object)[0]
}

function iterate(database: SqliteDatabase, sql: string): Iterable<unknown> {
  const statement = database.prepare(sql) as unknown as { iterate(): Iterable<unknown> }
  return statement.iterate()
}

/** More rows than libsql fetches at a time. */
const JOBS =
  'CREATE TABLE jobs AS WITH n(id) AS (SELECT 1 UNION SELECT id + 1 FROM n LIMIT 250) SELECT id FROM n'
const COUNT = 'SELECT count(*) FROM jobs'
const inUse = expect.objectContaining({ code: 'file_in_use' })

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
    await publish(bus, 3)
    expect(synchronous()).toBe(theirs)
  }
  bus.close()
  expect([synchronous(), [...seen]]).toEqual([3, [ours]])
})

describe.each(['delete', 'wal'])('with journal_mode %s', (mode) => {
  test.each([`BEGIN; ${COUNT}`, 'BEGIN IMMEDIATE', 'BEGIN EXCLUSIVE'])(
    'writes are committed after a refusal due to %s',
    (sql) => {
      for (const firstUse of [COUNT, undefined]) {
        const file = TestFile.forTest()
        const other = connect(file, `PRAGMA journal_mode = ${mode}; ${JOBS}`)
        const database = connect(file, firstUse)
        other.exec(sql)
        expect(() => file.open({ database })).toThrow(inUse)
        other.exec('COMMIT')
        database.exec('INSERT INTO jobs VALUES (0)')
        expect([scalar(other, COUNT), scalar(database, 'PRAGMA journal_mode')]).toEqual([251, mode])
      }
    },
  )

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
      expect(await publish(file.open({ database }), 2)).toEqual([1, 2])
      expect(settings()).toEqual(before)
      other.exec('DELETE FROM jobs; COMMIT')
      expect(() => connect(file).exec('CREATE TABLE intruder (id)')).toThrow(/locked/)
      file.close()
      expect(settings()).toEqual(before)
      connect(file).exec('CREATE TABLE successor (id)')
    },
  )
})

test('a temporary table with one of our names is left alone', async () => {
  const file = TestFile.forTest()
  const database = connect(file, 'CREATE TEMP TABLE resumable_bus_events (place, json)')
  await publish(file.open({ database }), 2)
  file.close()
  expect([
    scalar(database, 'SELECT count(*) FROM temp.resumable_bus_events'),
    file.open().lastEventId,
  ]).toEqual([0, 2])
})

describe.each([
  ['SELECT id FROM jobs', 250],
  ['DELETE FROM jobs RETURNING id', 0],
])('while iterating over %s', (sql, left) => {
  test('events are accepted, and stored by the end of the loop', async () => {
    const file = TestFile.forTest()
    const database = connect(file, JOBS)
    const buses = ['a', 'b'].map((key) => file.open({ database }, key))
    for (const _ of iterate(database, sql)) {
      for (const bus of buses) bus.publish({ type: 'due' })
      void buses[0]?.lastEventId
    }
    await undefined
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
    await undefined
    expect([scalar(connect(file), COUNT), file.open().lastEventId]).toEqual([left, 1])
  })

  test('the first bus is refused, and the loop is unharmed', () => {
    const file = TestFile.forTest()
    const database = connect(file, JOBS)
    let rows = 0
    for (const _ of iterate(database, sql)) {
      if (rows++ === 0) expect(() => file.open({ database })).toThrow(inUse)
    }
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
  await undefined
  expect([scalar(connect(file), COUNT), scalar(database, 'PRAGMA journal_mode')]).toEqual([0, 'delete'])
})
