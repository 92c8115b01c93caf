import { expect, test } from 'vitest'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { failing, TestDatabase } from '../../support/sqlite/database.ts'

test('published counts the events of this bus, and received those of others with its key', () => {
  const file = TestFile.forTest()
  publishNotes(file.open(), 1, 4)
  const [one, other] = [file.open(), file.open()]
  publishNotes(one, 5, 6)
  publishNotes(other, 7, 9)
  publishNotes(file.open({}, 'stranger'), 1)
  expect([one.stats(), other.stats()]).toMatchObject([
    { published: 2, received: 3, lastEventId: 9 },
    { published: 3, received: 2, lastEventId: 9 },
  ])
})

test('backendAvailable is false while events wait for the file', () => {
  const file = TestFile.forTest()
  const { disk, database } = failing(new TestDatabase(file.path))
  const { bus } = file.observed({ database })
  publishNotes(bus, 1, 2)
  disk.isFull = true
  expect(bus.stats()).toMatchObject({ backendAvailable: false, published: 2, received: 0, lastEventId: 1 })
  disk.isFull = false
  bus.trim()
  expect(bus.stats()).toMatchObject({ backendAvailable: true, earliestAvailableId: 3, lastEventId: 2 })
})

test('backendAvailable is true again as soon as a refused write succeeds', () => {
  const file = TestFile.forTest()
  const { disk, database } = failing(new TestDatabase(file.path))
  const { bus } = file.observed({ database })
  const availability = [true, false].map((isFull) => {
    disk.isFull = isFull
    publishNotes(bus, 1)
    return bus.stats().backendAvailable
  })
  expect(availability).toEqual([false, true])
})

test('the stats include the events of this turn', () => {
  const bus = TestFile.forTest().open()
  bus.subscribe()
  publishNotes(bus, 1, 3)
  expect(bus.stats()).toMatchObject({ lastEventId: 3, ringEvents: 3, subscribers: [{ queued: 3 }] })
})
