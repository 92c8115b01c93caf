import { statSync } from 'node:fs'
import { expect, test, vi } from 'vitest'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'

vi.setConfig({ testTimeout: 120_000 })

/** Of the file and its log, which SQLite writes first. */
function bytesOf(file: TestFile): number {
  return statSync(file.path).size + statSync(`${file.path}-wal`).size
}

/** The statements that run and the rows that are read to open one key of a closed file, publish to it and close it. */
function costOfVisit(file: TestFile): { statements: number; rows: number } {
  const cost = { statements: 0, rows: 0 }
  const connection = new TestDatabase(file.path)
  const database = changed(connection.database, (statement) => ({
    run(...values) {
      cost.statements++
      return statement.run(...values)
    },
    all(...values) {
      const rows = statement.all(...values)
      cost.statements++
      cost.rows += rows.length
      return rows
    },
  }))
  file.open({ database }, 'visited').publish({ type: 'tick' })
  file.close()
  connection.close()
  return cost
}

test('a file does not grow with what has left the ring, however much that is', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ ringSize: 1000 })
  const publish = async (count: number) => {
    for (let n = 0; n < count; n++) {
      bus.publish({ type: 'tick', data: 'x'.repeat(200) })
      if (n % 20 === 0) await undefined
    }
  }
  await publish(20_000)
  const size = bytesOf(file)
  await publish(60_000)
  expect(bytesOf(file)).toBeLessThan(size * 1.1)
  // 250 bytes each for the events of the ring and an eighth more, and a log of 1,000 pages.
  expect(size).toBeLessThan(1125 * 250 * 2 + 1100 * 4096)
})

test('with a byte cap, large events do not stay either', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxRingBytes: 1_000_000 })
  for (let n = 0; n < 200; n++) await bus.publish({ type: 'tick', data: 'x'.repeat(100_000) })
  expect(statSync(file.path).size).toBeLessThan(2_500_000)
})

test('a burst does not stay either, though no event follows it', async () => {
  const file = TestFile.forTest()
  for (let key = 0; key < 20; key++) {
    const bus = file.open({ ringSize: 10 }, `job ${key}`)
    for (let n = 0; n < 1000; n++) bus.publish({ type: 'line', data: 'x'.repeat(1000) })
    await undefined
  }
  file.close()
  // One burst, and two rows for each key.
  expect(statSync(file.path).size).toBeLessThan(1_200_000 + 20 * 2 * 70_000)
})

test('10,000 keys in one file are found again, and an idle one costs the others nothing', async () => {
  const file = TestFile.forTest()
  const keys = Array.from({ length: 10_000 }, (_, n) => `room ${n}`)
  const busy = file.open({}, 'busy')
  const epochs = keys.map((key) => {
    const bus = file.open({}, key)
    bus.publish({ type: 'joined', data: key })
    const { epoch } = bus
    bus.close()
    return epoch
  })
  expect(new Set(epochs).size).toBe(keys.length)
  expect(busy.publish({ type: 'tick' })?.id).toBe(1)
  file.close()
  const small = TestFile.forTest()
  small.open({}, 'busy').publish({ type: 'tick' })
  small.close()
  expect(costOfVisit(file)).toEqual(costOfVisit(small))
  for (let n = 0; n < keys.length; n += 100) {
    const bus = file.open({}, keys[n])
    expect([bus.epoch, bus.lastEventId]).toEqual([epochs[n], 1])
    expect(bus.subscribe({ from: 'earliest' }).tryNext()?.data).toBe(keys[n])
  }
})
