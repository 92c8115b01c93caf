import { expect, it } from 'vitest'
import { BusRegistry } from '../../src/index.ts'
import { publishBytes } from '../support/bus.ts'
import { TestFile } from '../support/sqlite-bus.ts'

it('maxTotalBytes limits stored and new events, and the file follows with the next event of a bus', () => {
  const file = TestFile.forTest()
  const stored = file.open({}, 'stored')
  for (let n = 0; n < 4; n++) publishBytes(stored, 180)
  stored.close()

  // Room for three events of 180 bytes.
  const rooms = new BusRegistry({ maxTotalBytes: 3000, idleMs: 0, create: (name) => file.open({}, name) })
  expect(rooms.get('stored').earliestAvailableId).toBe(2)
  publishBytes(rooms.get('new'), 180)
  expect(rooms.get('stored').subscribe({ lastEventId: 1 }).tryNext()).toMatchObject({
    type: 'state_resync_required',
    data: { reason: 'ring_evicted', earliestAvailableId: 3 },
  })
  publishBytes(rooms.get('stored'), 180)
  expect(rooms.stats()).toMatchObject({ published: 2, ringEvents: 3, totalBytes: 3000 })

  file.close()
  expect(file.open({}, 'stored').earliestAvailableId).toBe(4)
})
