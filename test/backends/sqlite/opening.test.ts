/** A long log, of which opening parses only the newest megabyte. */

import { describe, expect, test } from 'vitest'
import { readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { type BusOptions, TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'
import { readAll } from '../../support/sqlite/read-all.ts'

const TEXT = 'x'.repeat(70_000)
const DAMAGED = expect.objectContaining({ code: 'file_damaged' })

/** 2 MB in 30 rows, which start after this ID. */
function longLog(afterId = 0, keyedId = 0): TestFile {
  const file = TestFile.forTest()
  if (afterId > 0) {
    file.open().publish({ type: 'line' })
    file.close()
    file.change(
      `UPDATE resumable_bus_events SET place = place - 1 + ${afterId}, json = '[{"id":${afterId},"v":1,"type":"line"}]'`,
    )
  }
  const bus = file.open()
  for (const n of range(1, 30))
    bus.publish({ type: 'line', data: TEXT }, { idempotencyKey: n === keyedId ? 'key' : undefined })
  file.close()
  return file
}

/** How many rows the opening hands to JavaScript. */
function rowsRead(file: TestFile, options: BusOptions = {}): number {
  let count = 0
  const { database: real } = new TestDatabase(file.path)
  const database = changed(real, (statement, sql) => ({
    all(...values) {
      const rows = statement.all(...values)
      if (sql.includes('AS json')) count += rows.length
      return rows
    },
  }))
  file.open({ database, ...options }).close()
  real.close()
  return count
}

test('the older rows are not read', () => {
  expect(rowsRead(longLog())).toBeLessThan(25)
  expect(rowsRead(longLog(0, 30))).toBeLessThan(25)
  expect(rowsRead(longLog(0, 13))).toBeLessThan(28)
})

test.each([{ maxRingBytes: 1e8 }, { maxQueuedBytes: 1e8 }, { maxAgeMs: 1e8 }])(
  'with %o, all rows are read',
  (limit) => {
    expect(rowsRead(longLog(), limit)).toBeGreaterThanOrEqual(30)
  },
)

describe.each([0, 2 ** 28 - 10, 2 ** 28 - 25])('after ID %i', (afterId) => {
  test('every event is replayed', () => {
    const bus = longLog(afterId).open()
    expect(readAll(bus.subscribe({ lastEventId: afterId }))).toEqual([
      ...range(afterId + 1, afterId + 30),
      'replay_complete',
    ])
  })

  test.each([1, 12])('the key of event %i is known', (n) => {
    const bus = longLog(afterId, n).open()
    expect(bus.publish({ type: 'line' }, { idempotencyKey: 'key' })?.id).toBe(afterId + n)
  })
})

describe('damage', () => {
  const rowOf = (id: number) => `WHERE json GLOB '?{"id":${id},*'`

  test.each([
    [
      'an older row that has lost its end',
      `UPDATE resumable_bus_events SET json = substr(json, 1, 100) ${rowOf(10)}`,
    ],
    ['an older row that is empty', `UPDATE resumable_bus_events SET json = '' ${rowOf(10)}`],
    ['a missing row among the newest', `DELETE FROM resumable_bus_events ${rowOf(28)}`],
    ['another one', `DELETE FROM resumable_bus_events ${rowOf(29)}`],
  ])('fails the opening: %s', (_, sql) => {
    const file = longLog()
    file.change(sql)
    expect(() => file.open()).toThrow(DAMAGED)
  })

  test.each([
    ['a deleted row', `DELETE FROM resumable_bus_events ${rowOf(10)}`],
    [
      'a changed byte',
      `UPDATE resumable_bus_events SET json = replace(json, '"data":', '"data";') ${rowOf(10)}`,
    ],
  ])('in the older part shows as a gap and a diagnostic: %s', async (_, sql) => {
    const file = longLog()
    file.change(sql)
    const { bus, reports } = file.observed()
    const frames = readAll(bus.subscribe({ lastEventId: 0 }))
    expect(frames.slice(0, 10)).toEqual([...range(1, 9), 'state_resync_required'])
    expect(frames.slice(-2)).toEqual([30, 'replay_complete'])
    expect(reports.map(({ type }) => type)).toContain('state_resync_required')
    expect(await readHistory(bus, { after: 0 })).toMatchObject({ truncated: true })
  })
})
