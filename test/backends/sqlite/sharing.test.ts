/** Several buses, connections and libraries on one file. */

import { symlinkSync } from 'node:fs'
import { relative } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createSqliteBus, type SqliteDatabase } from '../../../src/backends/sqlite/index.ts'
import { range } from '../../support/bus/frames.ts'
import { scalar, withCode } from '../../support/sqlite/app.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { CAN_SHARE, changed, SQLITE_LIBRARY } from '../../support/sqlite/database.ts'
import { nextFrames } from '../../support/sqlite/frames.ts'

test('buses on several connections share one order of events, and go on when one closes', async () => {
  const file = TestFile.forTest()
  const buses = [file.open(), file.openApart(), file.openApart()] as const
  const readers = buses.map((bus) => bus.subscribe())
  const events = await Promise.all(
    range(1, 10).flatMap(() => buses.map((bus) => bus.publish({ type: 'tick' }))),
  )
  expect(new Set(events.map((event) => event?.id))).toEqual(new Set(range(1, 30)))
  for (const reader of readers) expect(await nextFrames(reader, 30)).toEqual(range(1, 30))
  await buses[0].close()
  await publishNotes(buses[1], 31)
  for (const reader of readers.slice(1)) expect(await nextFrames(reader, 1)).toEqual([31])
})

test('two copies of the package share a file', async () => {
  const file = TestFile.forTest()
  const bus = file.open()
  vi.resetModules()
  const copy = await import('../../../src/backends/sqlite/index.ts')
  await using other = copy.createSqliteBus({ ...file.source, key: 'bus', durability: 'machine' })
  const reader = bus.subscribe()
  expect(other.constructor).not.toBe(bus.constructor)
  for (const one of [other, bus]) await one.publish({ type: 'tick' })
  expect(await nextFrames(reader, 2)).toEqual([1, 2])
})

test('the publishes of a turn share one transaction, whatever their keys', async () => {
  const file = TestFile.forTest()
  const real = file.connect()
  let transactions = 0
  const database: SqliteDatabase = {
    ...changed(real, () => ({})),
    exec(sql) {
      if (sql === 'BEGIN IMMEDIATE') transactions++
      return real.exec(sql)
    },
  }
  const buses = range(1, 20).map((n) => file.open({ database }, `room ${n}`))
  transactions = 0
  await Promise.all(buses.map((bus) => publishNotes(bus, 1, 3)))
  expect(transactions).toBe(1)
})

test('a publisher of 1,000 events per turn does not fall behind', async () => {
  const bus = TestFile.forTest().open()
  for (const turn of range(1, 10)) {
    void publishNotes(bus, 1, 1000)
    await new Promise(setImmediate)
    expect(bus.lastEventId).toBeGreaterThanOrEqual((turn - 1) * 1000)
  }
})

// The bus never opens a file with another library.
if (SQLITE_LIBRARY.endsWith(':sqlite')) {
  test('a file is the same by every path', async () => {
    const file = TestFile.forTest()
    const link = `${file.path}-link`
    symlinkSync(file.path, link)
    const buses = [link, file.path, relative('', file.path)].map((path) =>
      createSqliteBus({ file: path, key: 'bus', checkIntervalMs: Infinity }),
    )
    const readers = buses.map((bus) => bus.subscribe())
    for (const bus of buses) await bus.publish({ type: 'tick' })
    for (const reader of readers) expect(await nextFrames(reader, 3)).toEqual([1, 2, 3])
    await Promise.all(buses.map((bus) => bus.close()))
  })
}

if (SQLITE_LIBRARY === 'node:sqlite') {
  test('a connection of another library is refused, also by another path', async () => {
    const { default: Database } = await import('libsql')
    const file = TestFile.forTest()
    symlinkSync(file.path, `${file.path}-link`)
    const bus = file.open()
    const database = new Database(`${file.path}-link`)
    onTestFinished(() => void database.close())
    expect(() => file.open({ database })).toThrow(
      expect.objectContaining({
        code: 'file_in_use',
        message: expect.stringContaining('another SQLite library'),
      }),
    )
    expect(await bus.publish({ type: 'tick' })).toMatchObject({ id: 1 })
  })
}

describe('a SQLite that can lose commits when two connections write', () => {
  function connectAs(file: TestFile, version: string): SqliteDatabase {
    return changed(file.connect(), (_, sql) =>
      sql.includes('sqlite_version') ? { all: () => [{ version }] } : {},
    )
  }

  test.each(['3.43.9', '3.44.5', '3.45.1', '3.50.6', '3.51.2'])(
    'keeps the file locked until its last bus closes: %s',
    async (version) => {
      const file = TestFile.forTest()
      const database = connectAs(file, version)
      const buses = ['a', 'b'].map((key) => file.open({ database }, key))
      const other = file.connect()
      other.exec('PRAGMA busy_timeout = 0')
      for (const bus of buses) {
        expect(() => other.exec('CREATE TABLE own (id)')).toThrow(/locked/)
        await bus.close()
      }
      other.exec('CREATE TABLE own (id)')
    },
  )

  test('takes no lock for a read-only bus', async () => {
    const file = TestFile.forTest()
    await publishNotes(file.open(), 1)
    await file.close()
    const database = connectAs(file, '3.45.1')
    expect(file.open({ database, readOnly: true }).lastEventId).toBe(1)
    expect(scalar(file.connect(), 'SELECT count(*) FROM resumable_bus_logs')).toBe(1)
  })

  if (CAN_SHARE) {
    test('refuses a second bus on another connection', () => {
      const file = TestFile.forTest()
      file.open({ database: connectAs(file, '3.45.1') })
      expect(() => file.open()).toThrow(withCode('file_in_use'))
    })
  }

  test.each(['3.44.6', '3.50.7', '3.51.3', '3.52.0', '4.0.0'])('is not version %s', (version) => {
    const file = TestFile.forTest()
    file.open({ database: connectAs(file, version) })
    expect(scalar(file.connect(), 'SELECT count(*) FROM resumable_bus_logs')).toBe(1)
  })
})
