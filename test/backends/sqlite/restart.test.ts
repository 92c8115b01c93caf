import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { eventOfSize, publish } from '../../support/bus/bus.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { type BusOptions, TestFile } from '../../support/sqlite/bus.ts'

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
    publish(before, 5)
    const shown = shownBy(before)
    if (how === 'closed') file.close()
    const after = (how === 'closed' ? file : file.killed()).open()
    expect(shownBy(after)).toEqual(shown)
    const client = after.subscribe({ lastEventId: 3, epoch: shown.epoch })
    publish(after, 1)
    expect(await framesOf(client)).toEqual([4, 5, complete(2, 5), 6])
  })

  test(
    'brings the ring back as it was, by count and by bytes',
    async () => {
      const sizes = fc.array(fc.array(fc.integer({ min: 60, max: 400 }), { maxLength: 12 }), { maxLength: 8 })
      const caps = fc.record({
        ringSize: fc.integer({ min: 0, max: 12 }),
        maxRingBytes: fc.constantFrom(Infinity, 300, 1500),
      })
      await fc.assert(
        fc.property(sizes, caps, (turns, options) => {
          const file = new TestFile()
          try {
            let bus = file.open(options)
            for (const turn of turns) {
              for (const bytes of turn) bus.publish(eventOfSize(bytes, 1))
              const shown = shownBy(bus)
              const retained = bus.subscribe({ from: 'earliest' })
              file.close()
              bus = file.open(options)
              expect(shownBy(bus)).toEqual(shown)
              const restored = bus.subscribe({ from: 'earliest' })
              for (let frame = retained.tryNext(); frame; frame = retained.tryNext()) {
                expect(restored.tryNext()).toEqual(frame)
              }
            }
          } finally {
            file.remove()
          }
        }),
        runs(8),
      )
    },
    PROPERTY_TIMEOUT,
  )

  test('remembers that a bus had ended', async () => {
    const file = TestFile.forTest()
    const before = file.open()
    publish(before, 2)
    before.end()
    const after = file.killed().open()
    expect(after.publish({ type: 'late' })).toBeUndefined()
    expect(await framesOf(after.subscribe({ lastEventId: 0 }))).toEqual([1, 2, complete(2, 2), DONE])
  })

  test('brings the ring back where its ids have gone round in the places of the file', async () => {
    const file = TestFile.forTest()
    const before = file.open({ ringSize: 10 })
    publish(before, 1)
    file.close()
    const id = 2 ** 28 - 15
    file.change(
      `UPDATE resumable_bus_events SET place = place - 1 + ${id}, json = replace(json, '"id":1,', '"id":${id},')`,
    )
    const bus = file.open({ ringSize: 10 })
    for (let n = 1; n <= 30; n++) {
      expect(bus.publish({ type: 'tick' })?.id).toBe(id + n)
      const after = file.killed().open({ ringSize: 10 })
      expect(shownBy(after)).toEqual(shownBy(bus))
      await undefined
    }
  })

  test('refuses a stored state if the event after it is gone', async () => {
    const file = TestFile.forTest()
    const counting = { initial: 0, reduce: (n: number) => n + 1, storeAs: 'count' }
    const bus = file.open({ ringSize: 1 })
    const projection = createProjection(bus, counting)
    await publish(bus, 1)
    projection.close()
    for (let n = 0; n < 2; n++) await publish(bus, 1)
    file.close()
    await expect(createProjection(file.open(), counting).ready).rejects.toMatchObject({
      code: 'snapshot_too_old',
    })
  })

  test('keeps each key for itself', () => {
    const file = TestFile.forTest()
    const counts = { a: 3, b: 0, c: 5 }
    const shown = Object.entries(counts).map(([key, count]) => {
      const bus = file.open({}, key)
      publish(bus, count)
      return shownBy(bus)
    })
    const next = file.killed()
    expect(Object.keys(counts).map((key) => shownBy(next.open({}, key)))).toEqual(shown)
    expect(new Set(shown.map(({ epoch }) => epoch)).size).toBe(3)
  })
})

describe('after the machine went down', () => {
  test('events that were not on the disk may be missing, so the epoch is a new one, and ids go on', async () => {
    const file = TestFile.forTest()
    const before = file.open()
    publish(before, 3)
    await undefined
    const next = file.killed()
    next.change(OTHER_BOOT)
    const after = next.open()
    expect(after.epoch).not.toBe(before.epoch)
    expect(publish(after, 1)).toEqual([4])
  })

  test('a state with a lost event is not continued, also after the log has grown past its ID', async () => {
    const file = TestFile.forTest()
    const before = file.open()
    await publish(before, 1)
    const next = file.killed()
    next.change(OTHER_BOOT)
    publish(next.open(), 3)
    next.close()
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

  test('a file that was closed before has them all, and its epoch', () => {
    const file = TestFile.forTest()
    const { epoch } = file.open()
    file.close()
    file.change(OTHER_BOOT)
    expect(file.open().epoch).toBe(epoch)
  })

  test("with durability: 'machine' too", () => {
    const file = TestFile.forTest()
    const { epoch } = file.open({ durability: 'machine' })
    const next = file.killed()
    next.change(OTHER_BOOT)
    expect(next.open().epoch).toBe(epoch)
  })
})

test('ttlMs goes on where a container counts its uptime anew, on a machine that was not restarted', () => {
  const file = TestFile.forTest()
  publish(file.open({ ttlMs: 1 }, 'goes'), 2)
  file.close()
  const week = 7 * 24 * 60 * 60 * 1000
  file.change(`UPDATE resumable_bus_file SET age_ms = ${week}, uptime_ms = ${week}`)
  file.change(`UPDATE resumable_bus_logs SET expires_at = ${week}`)
  expect(file.open({}, 'goes').lastEventId).toBe(0)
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
  for (let n = 0; n < 3; n++) bus.publish({ type: 'tick' })
  expect(stored).toEqual([])
  await undefined
  expect(stored).toEqual([2, 1, 0])
})

describe('a bus without a ringSize', () => {
  function reopened(first: BusOptions, second?: BusOptions): SqliteBus {
    const file = TestFile.forTest()
    publish(file.open(first), 1)
    file.close()
    const bus = file.open(second)
    for (let n = 0; n < 20; n++) bus.publish({ type: 'a', data: 'x'.repeat(950) })
    return bus
  }

  test.each<[BusOptions, BusOptions, number]>([
    [{ ringSize: 5, maxRingBytes: 3000 }, {}, 21],
    [{ ringSize: 8000, maxRingBytes: 3000 }, {}, 21],
    [{ ringSize: 8001, maxRingBytes: 3000 }, {}, 3],
    [{ ringSize: 8001, maxRingBytes: 3000 }, { maxRingBytes: 5000 }, 5],
    [{ ringSize: 8001 }, {}, 21],
  ])('takes the byte limit only from a larger ring: after %o, with %o', (first, second, count) => {
    expect(reopened(first, second).stats().ringEvents).toBe(count)
  })

  test('does not measure its events because of a larger ring without a byte limit', () => {
    expect(reopened({ ringSize: 8001 }).stats().ringBytes).toBe(0)
  })
})
