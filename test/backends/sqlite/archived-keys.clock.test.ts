import { expect, onTestFinished, test, vi } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { range } from '../../support/bus/frames.ts'
import { flood, useTinyBudget } from '../../support/bus/tiny-budget.ts'
import { collect } from '../../support/garbage.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'

useTinyBudget()

const pay = (bus: SqliteBus, key: number | string, data = 'first') =>
  bus.publish({ type: 'paid', data }, { idempotencyKey: `${key}`.padEnd(200, '.') })

function fill(bus: SqliteBus, count: number): SqliteBus {
  for (let n = 1; n <= count; n++) pay(bus, n)
  expect(bus.lastEventId).toBe(count)
  return bus
}

function watchedFile() {
  const file = TestFile.forTest()
  const connection = new TestDatabase(file.path)
  onTestFinished(() => {
    file.close()
    connection.close()
  })
  const disk = { reads: 0, isBroken: false }
  const database = changed(connection.database, (statement) => ({
    all(...values) {
      disk.reads++
      if (disk.isBroken) throw new Error('disk I/O error')
      return statement.all(...values)
    },
  }))
  return { file, database, disk }
}

test('the keys of archived events take little memory, and still stop every retry', async () => {
  const bus = TestFile.forTest().open({ ringSize: 20_000 })
  await collect()
  const before = process.memoryUsage().heapUsed
  fill(bus, 20_000)
  await collect()
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(3e6)
  const ids = range(1, 200).map((n) => 100 * n - 99)
  expect(ids.map((n) => pay(bus, n, 'retry'))).toMatchObject(ids.map((id) => ({ id, data: 'first' })))
})

test('an archived key goes with its event', () => {
  const bus = fill(TestFile.forTest().open({ ringSize: 3000 }), 9000)
  bus.trim(6100)
  expect([6101, 6100, 1].map((n) => pay(bus, n)?.id)).toEqual([6101, 9001, 9002])
})

test('a new key needs no read of the file', () => {
  const { file, database, disk } = watchedFile()
  const bus = fill(file.open({ database }), 3000)
  disk.reads = 0
  expect([pay(bus, 'new')?.id, disk.reads]).toEqual([3001, 0])
})

test('keys with the same hash are told apart', () => {
  const spy = vi.spyOn(Math, 'imul').mockReturnValue(7)
  onTestFinished(() => spy.mockRestore())
  const bus = fill(TestFile.forTest().open(), 20)
  for (let n = 0; n < 200; n++) bus.publish({ type: 'large', data: 'x'.repeat(10_000) })
  expect([bus.lastEventId, pay(bus, 7)?.id, pay(bus, 'new')?.id]).toEqual([220, 7, 221])
})

test('keys that the budget has dropped are read from the file again, or the publish is refused', () => {
  const { file, database, disk } = watchedFile()
  const { bus, reports } = file.observed({ database, ringSize: 50_000 })
  fill(bus, 24_000)
  fill(file.open({ database, ringSize: 50_000 }, 'other'), 24_000)
  flood().close()
  disk.isBroken = true
  expect([pay(bus, 'new'), reports.at(-1)]).toMatchObject([undefined, { reason: 'not_stored' }])
  disk.isBroken = false
  expect([1, 12_000, 24_000, 'new'].map((n) => pay(bus, n)?.id)).toEqual([1, 12_000, 24_000, 24_001])
})
