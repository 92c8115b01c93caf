import { expect, test } from 'vitest'
import { framesOf } from '../../support/bus/reading.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'

test('a subscriber gets no event that was published before it in the same turn', async () => {
  const bus = TestFile.forTest().open()
  publishNotes(bus, 1, 3)
  const subscription = bus.subscribe()
  publishNotes(bus, 4)
  expect(await framesOf(subscription)).toEqual([4])
})
