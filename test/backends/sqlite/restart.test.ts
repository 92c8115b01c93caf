import { describe, expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { moveOnlyEvent } from '../../support/sqlite/app.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { CAN_SHARE } from '../../support/sqlite/database.ts'
import { nextFrames } from '../../support/sqlite/frames.ts'

/** All that a client could notice of a restart. */
function shownBy(bus: SqliteBus) {
  const { epoch, lastEventId, earliestAvailableId, ended } = bus
  return { epoch, lastEventId, earliestAvailableId, ended }
}

const OTHER_BOOT = "UPDATE resumable_bus_file SET boot = 'another'"

describe('a restart', () => {
  test.each(['closed', 'killed'])('of a process that was %s changes nothing for clients', async (how) => {
    const file = TestFile.forTest()
    const before = file.open()
    await publishNotes(before, 1, 5)
    const shown = shownBy(before)
    if (how === 'closed') await file.close()
    const after = (how === 'closed' ? file : file.killed()).open()
    expect(shownBy(after)).toEqual(shown)
    const client = after.subscribe({ lastEventId: 3, epoch: shown.epoch })
    expect(await nextFrames(client, 3)).toEqual([4, 5, complete(2, 5)])
    await publishNotes(after, 6)
    expect(await nextFrames(client, 1)).toEqual([6])
  })

  test('remembers that a bus had ended', async () => {
    const file = TestFile.forTest()
    const before = file.open()
    await publishNotes(before, 1, 2)
    await before.end()
    const after = file.killed().open()
    expect(await after.publish({ type: 'late' })).toBeUndefined()
    expect(await nextFrames(after.subscribe({ lastEventId: 0 }), 4)).toEqual([1, 2, complete(2, 2), DONE])
  })

  test('brings the ring back where its ids have gone round in the places of the file', async () => {
    const file = TestFile.forTest()
    const before = file.open({ ringSize: 10 })
    await publishNotes(before, 1, 1)
    await file.close()
    const id = 2 ** 28 - 15
    moveOnlyEvent(file, id)
    const bus = file.open({ ringSize: 10 })
    for (let n = 1; n <= 30; n++) {
      expect(await bus.publish({ type: 'tick' })).toMatchObject({ id: id + n })
      const after = file.killed().open({ ringSize: 10 })
      expect(shownBy(after)).toEqual(shownBy(bus))
    }
  })

  test('keeps each key for itself', async () => {
    const file = TestFile.forTest()
    const keys = ['a', 'a\0b', 'a\0c', 'é', 'e\u0301', 'A', ' a', '\u{1f68c}']
    const buses = keys.map((key) => file.open({}, key))
    await Promise.all(buses.map((bus, count) => publishNotes(bus, 1, count)))
    const next = file.killed()
    expect(keys.map((key) => shownBy(next.open({}, key)))).toEqual(buses.map(shownBy))
    expect(buses.map((bus) => bus.lastEventId)).toEqual(keys.map((_, count) => count))
    expect(new Set(buses.map(({ epoch }) => epoch)).size).toBe(keys.length)
  })
})

describe('after the machine went down', () => {
  test('events that were not on the disk may be missing, so the epoch is a new one, and ids go on', async () => {
    const file = TestFile.forTest()
    const before = file.open()
    await publishNotes(before, 1, 3)
    const next = file.killed()
    next.change(OTHER_BOOT)
    const after = next.open()
    expect(after.epoch).not.toBe(before.epoch)
    expect(await after.publish({ type: 'tick' })).toMatchObject({ id: 4 })
  })

  test('a state with a lost event is not continued, also after the log has grown past its ID', async () => {
    const file = TestFile.forTest()
    const before = file.open()
    await publishNotes(before, 1, 1)
    const next = file.killed()
    next.change(OTHER_BOOT)
    await publishNotes(next.open(), 1, 3)
    await next.close()
    const bus = next.open()
    const continued = async (lastEventId: number) => {
      const load = () => ({ data: 100, lastEventId, epoch: before.epoch })
      const projection = createProjection(bus, { initial: 0, reduce: (n) => n + 1, load })
      await projection.ready
      return projection.value
    }
    // The second state has a lost event, so it is computed again.
    expect([await continued(1), await continued(2)]).toEqual([103, 4])
  })

  test('a file that was closed before has them all, and its epoch', async () => {
    const file = TestFile.forTest()
    const { epoch } = file.open()
    await file.close()
    file.change(OTHER_BOOT)
    expect(file.open().epoch).toBe(epoch)
  })

  if (CAN_SHARE) {
    test('a process that goes on writing after another has closed the file may have lost events', async () => {
      const file = TestFile.forTest()
      const [stays, leaves] = [file.open(), file.openApart()]
      for (const bus of [stays, leaves]) await publishNotes(bus, 1)
      await leaves.close()
      await publishNotes(stays, 3)
      const next = file.killed()
      next.change(OTHER_BOOT)
      expect(next.open().epoch).not.toBe(stays.epoch)
    })
  }

  test("with durability: 'machine' too", async () => {
    const file = TestFile.forTest()
    const bus = file.open({ durability: 'machine' })
    const { epoch } = bus
    await publishNotes(bus, 1)
    const next = file.killed()
    next.change(OTHER_BOOT)
    expect(next.open().epoch).toBe(epoch)
  })
})

test('an event is in the file before any subscriber is asked about it', async () => {
  const file = TestFile.forTest()
  const bus = file.open()
  const stored: number[] = []
  bus.subscribe({
    filter: ({ id }) => {
      stored.push(file.killed().open().lastEventId - id)
      return false
    },
  })
  await publishNotes(bus, 1, 3)
  expect(stored).toEqual([2, 1, 0])
})
