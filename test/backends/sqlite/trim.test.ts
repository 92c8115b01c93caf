import { copyFileSync, readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { readHistory } from '../../../src/index.ts'
import { complete, range, resync } from '../../support/bus/frames.ts'
import { nestedJson } from '../../support/bus/nested.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { failing, SQLITE_LIBRARY, TestDatabase } from '../../support/sqlite/database.ts'

const counting = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }
const withCode = (code: string) => expect.objectContaining({ code })
const boundsOf = (bus: SqliteBus) => [bus.epoch, bus.earliestAvailableId, bus.lastEventId]

test.each([0, 1, 3, 5, 6, 99])(
  'trim(%i) deletes from the file and from every bus of the key',
  async (toId) => {
    const file = TestFile.forTest()
    const [bus, other, stranger] = [file.open(), file.open(), file.open({}, 'stranger')]
    publishNotes(bus, 1, 6)
    publishNotes(stranger, 100)
    bus.trim(toId)

    const kept = range(Math.min(toId, 6) + 1, 6)
    expect(file.notes()).toEqual([...kept, 100])
    const killed = file.killed().open()
    for (const one of [bus, other, killed]) {
      expect(boundsOf(one)).toEqual([bus.epoch, 7 - kept.length, 6])
      const { events, truncated } = await readHistory(one)
      expect([events.map(({ id }) => id), truncated]).toEqual([kept, toId > 0])
    }
    expect(killed.publish({ type: 'next' })?.id).toBe(7)
  },
)

test('an emptied log continues, announces the gap, and evicts as before', async () => {
  const file = TestFile.forTest()
  publishNotes(file.open(), 1, 3)
  file.open().trim()
  file.close()
  const bus = file.open({ ringSize: 2 })
  const { epoch } = bus
  expect(await framesOf(bus.subscribe({ lastEventId: 2 }))).toEqual([
    resync('ring_evicted', 2, 4, { epoch }),
    complete(0),
  ])
  for (let id = 4; id <= 9; id++) {
    publishNotes(bus, id)
    expect(boundsOf(bus)).toEqual([epoch, Math.max(4, id - 1), id])
    expect(boundsOf(file.killed().open({ ringSize: 2 }))).toEqual(boundsOf(bus))
  }
})

test('it deletes events that have left the ring but share a row with later ones', () => {
  const file = TestFile.forTest()
  const bus = file.open({ ringSize: 2 })
  publishNotes(bus, 1, 10)
  expect([bus.earliestAvailableId, file.notes()]).toEqual([9, range(2, 10)])
  bus.trim(5)
  expect(file.notes()).toEqual(range(6, 10))
})

test('the rest of a row keeps its data, whatever that is', async () => {
  const file = TestFile.forTest()
  const data = [0, '"},{\\', { a: ['],[', { id: 1 }] }, '\\"', 'deep', 'é😀']
  const writer = file.open()
  for (const one of data) writer.publish({ type: 'any', data: one })
  file.close()
  file.change(`UPDATE resumable_bus_events SET json = replace(json, '"deep"', '${nestedJson(3900)}')`)
  for (const toId of [2, 3, 4, 5]) {
    file.open().trim(toId)
    file.close()
    const events = (await readHistory(file.open())).events.filter(({ id }) => id !== 5)
    expect(events.map((event) => event.data)).toEqual(data.slice(toId).filter((one) => one !== 'deep'))
  }
})

test('it works where the IDs have gone round in the places of the file', () => {
  const file = TestFile.forTest()
  file.open().publish({ type: 'first' })
  file.close()
  const id = 2 ** 28 - 4
  file.change(
    `UPDATE resumable_bus_events SET place = place - 1 + ${id}, json = replace(json, '"id":1,', '"id":${id},')`,
  )
  const bus = file.open()
  for (const first of [1, 5]) {
    publishNotes(bus, first, first + 3)
    expect(bus.lastEventId).toBe(id + first + 3)
  }
  bus.trim(3)
  expect(file.notes()).toEqual(range(1, 8))
  for (let n = 0; n <= 8; n++) {
    bus.trim(id + n)
    expect(file.notes()).toEqual(range(n + 1, 8))
    expect(boundsOf(file.killed().open())).toEqual([bus.epoch, id + n + 1, id + 8])
  }
})

test('a restored backup is noticed although the later events were trimmed', () => {
  const file = TestFile.forTest()
  const { epoch } = file.open()
  publishNotes(file.open(), 1)
  file.close()
  copyFileSync(file.path, `${file.path}-copy`)
  publishNotes(file.open(), 2)
  file.open().trim()
  file.close()
  copyFileSync(`${file.path}-copy`, file.path)
  expect(file.open().epoch).not.toBe(epoch)
})

describe('a stored state', () => {
  test('of an open projection survives, also on another bus', () => {
    const file = TestFile.forTest()
    createProjection(file.open(), counting)
    const bus = file.open()
    publishNotes(bus, 1, 5)
    bus.trim()
    expect(createProjection(file.killed().open(), counting).value).toBe(5)
  })

  test('that needs the events refuses the trim, unless it is forced', () => {
    const file = TestFile.forTest()
    const bus = file.open()
    const last = createProjection(bus, { initial: '', reduce: (_, { data }) => `${data}`, storeAs: 'last' })
    publishNotes(bus, 1, 2)
    last.close()
    publishNotes(bus, 3, 4)
    expect(() => bus.trim(3)).toThrow(expect.objectContaining({ code: 'projection_behind', names: ['last'] }))
    expect([bus.earliestAvailableId, file.notes()]).toEqual([1, [1, 2, 2, 3, 4]])
    bus.trim(2)
    expect(file.notes()).toEqual([2, 3, 4])
    bus.trim(3, { force: true })
    expect(file.notes()).toEqual([4])
  })

  test('that is outdated is deleted only with force', () => {
    const file = TestFile.forTest()
    const bus = file.open({ ringSize: 1 })
    const last = createProjection(bus, { initial: '', reduce: (_, { data }) => `${data}`, storeAs: 'last' })
    publishNotes(bus, 1)
    last.close()
    for (let n = 2; n <= 5; n++) {
      publishNotes(bus, n)
      expect(bus.lastEventId).toBe(n)
    }
    expect(() => bus.trim()).toThrow(expect.objectContaining({ code: 'projection_behind' }))
    bus.trim(5, { force: true })
    expect(file.notes()).toEqual([])
  })
})

describe('it throws and deletes nothing', () => {
  test('if the file cannot be written', () => {
    const file = TestFile.forTest()
    const { disk, database } = failing(new TestDatabase(file.path))
    const bus = file.open({ database })
    publishNotes(bus, 1, 3)
    expect(bus.lastEventId).toBe(3)
    disk.isFull = true
    for (const toId of [1, 2, 3]) expect(() => bus.trim(toId)).toThrow(withCode('file_full'))
    expect([bus.earliestAvailableId, file.notes()]).toEqual([1, [1, 2, 3]])
    disk.isFull = false
    bus.trim()
    expect(file.notes()).toEqual([])
  })

  test('in a transaction of the user', () => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const bus = file.open({ database })
    publishNotes(bus, 1)
    database.exec('BEGIN')
    expect(() => bus.trim()).toThrow(withCode('file_in_use'))
    database.exec('COMMIT')
    expect([bus.earliestAvailableId, file.notes()]).toEqual([1, [1]])
  })

  test('after close', () => {
    const bus = TestFile.forTest().open()
    bus.close()
    expect(() => bus.trim()).toThrow(withCode('bus_closed'))
  })
})

// libsql is never opened by the bus itself.
if (SQLITE_LIBRARY.endsWith(':sqlite')) {
  test('with the option file, it overwrites the events and empties the WAL', () => {
    const file = TestFile.forTest()
    const bus = file.open()
    for (const size of [10, 100_000, 10]) bus.publish({ type: 'note', data: 'secret'.repeat(size) })
    bus.publish({ type: 'note', data: 'public' })
    bus.trim(3)
    const { path } = file.killed()
    const bytes = Buffer.concat([readFileSync(path), readFileSync(`${path}-wal`)])
    expect([bytes.includes('secret'), bytes.includes('public')]).toEqual([false, true])
  })
}

test('readOnly is refused, since ignoring it would let the limits of this bus delete events', () => {
  const open = () => TestFile.forTest().open({ readOnly: true } as never)
  expect(open).toThrow(expect.objectContaining({ code: 'invalid_argument' }))
})
