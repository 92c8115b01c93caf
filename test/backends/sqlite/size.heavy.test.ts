import { statSync } from 'node:fs'
import { expect, test, vi } from 'vitest'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, SQLITE_LIBRARY, TestDatabase } from '../../support/sqlite/database.ts'

vi.setConfig({ testTimeout: 120_000 })

/** Of the file and its log, which SQLite writes first. */
function bytesOf(file: TestFile): number {
  return statSync(file.path).size + statSync(`${file.path}-wal`).size
}

/** The statements that run and the rows that are read to open one key of a closed file, publish to it and close it. */
async function costOfVisit(file: TestFile): Promise<{ statements: number; rows: number }> {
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
  await file.open({ database }, 'visited').publish({ type: 'tick' })
  await file.close()
  connection.close()
  return cost
}

test('a file does not grow with what has left the ring, however much that is', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ ringSize: 1000 })
  const publish = async (count: number) => {
    const tick = () => bus.publish({ type: 'tick', data: 'x'.repeat(200) })
    for (let n = 0; n < count; n += 20) await Promise.all(Array.from({ length: 20 }, tick))
  }
  await publish(20_000)
  const size = bytesOf(file)
  await publish(60_000)
  expect(bytesOf(file)).toBeLessThan(size * 1.1)
  // 250 bytes each for the events of the ring and its spare ones, and a log of 1,000 pages.
  expect(size).toBeLessThan(2125 * 250 * 2 + 1100 * 4096)
})

test('with a byte cap, large events do not stay either', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxRingBytes: 1_000_000 })
  for (let n = 0; n < 200; n++) await bus.publish({ type: 'tick', data: 'x'.repeat(100_000) })
  expect(statSync(file.path).size).toBeLessThan(2_500_000)
})

if (SQLITE_LIBRARY.endsWith(':sqlite')) {
  test('the WAL shrinks again after a slow reader has made it grow', async () => {
    const file = TestFile.forTest()
    const bus = file.open({ maxRingBytes: 2_000_000 })
    const walBytes = () => statSync(`${file.path}-wal`).size
    const reader = file.connect()
    reader.exec('BEGIN; SELECT count(*) FROM resumable_bus_logs')
    for (let n = 0; n < 20; n++) await bus.publish({ type: 'large', data: 'x'.repeat(1_000_000) })
    expect(walBytes()).toBeGreaterThan(16 * 2 ** 20)
    reader.exec('COMMIT')
    for (let n = 0; n < 3; n++) await bus.publish({ type: 'small' })
    expect(walBytes()).toBeLessThanOrEqual(8 * 2 ** 20)
  })
}

test('10,000 keys in one file are found again, and an idle one costs the others nothing', async () => {
  const file = TestFile.forTest()
  const keys = Array.from({ length: 10_000 }, (_, n) => `room ${n}`)
  const busy = file.open({}, 'busy')
  const epochs: string[] = []
  for (const key of keys) {
    const bus = file.open({}, key)
    await bus.publish({ type: 'joined', data: key })
    epochs.push(bus.epoch)
    await bus.close()
  }
  expect(new Set(epochs).size).toBe(keys.length)
  expect(await busy.publish({ type: 'tick' })).toMatchObject({ id: 1 })
  await file.close()
  const small = TestFile.forTest()
  await small.open({}, 'busy').publish({ type: 'tick' })
  await small.close()
  expect(await costOfVisit(file)).toEqual(await costOfVisit(small))
  for (let n = 0; n < keys.length; n += 100) {
    const bus = file.open({}, keys[n])
    expect([bus.epoch, bus.lastEventId]).toEqual([epochs[n], 1])
    expect((await bus.subscribe({ from: 'earliest' }).next()).value?.data).toBe(keys[n])
  }
})
