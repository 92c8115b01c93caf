import { expect, test } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'
import { useFakeClock } from '../log/scripted-log.ts'

useFakeClock()

test('unreadable logs take turns to be probed, and mark no other log', { timeout: 60_000 }, async () => {
  const file = TestFile.forTest()
  const keys = range(1, 8).map((n) => `room:${n}`)
  for (const bus of keys.map((key) => file.open({}, key))) {
    // More than a bus keeps in memory when it opens.
    for (let n = 0; n < 300; n++) bus.publish({ type: 'line', data: 'x'.repeat(10_000) })
  }
  file.close()
  const disk = { failures: 0, isBroken: false }
  const database = changed(new TestDatabase(file.path).database, (statement) => ({
    all(...values) {
      if (!disk.isBroken) return statement.all(...values)
      disk.failures++
      throw new Error('disk I/O error')
    },
  }))
  const buses = keys.map((key) => file.open({ database, onDiagnostic() {} }, key))
  const availability = () => buses.map((bus) => bus.stats().backendAvailable)

  disk.isBroken = true
  for (const bus of buses.slice(1)) bus.subscribe({ lastEventId: 0 }).tryNext()
  await passWithTurns(500)
  disk.failures = 0
  await passWithTurns(5000)
  expect(disk.failures).toBe(10)
  expect(availability()).toEqual([true, ...Array(7).fill(false)])

  disk.isBroken = false
  await passWithTurns(1000)
  expect(availability()).toEqual(Array(8).fill(true))
})
