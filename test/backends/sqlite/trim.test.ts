import { copyFileSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { readHistory } from '../../../src/index.ts'
import { complete, range, resync } from '../../support/bus/frames.ts'
import { nestedJson } from '../../support/bus/nested.ts'
import { moveOnlyEvent } from '../../support/sqlite/app.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { SQLITE_LIBRARY } from '../../support/sqlite/database.ts'
import { nextFrames } from '../../support/sqlite/frames.ts'

const boundsOf = (bus: SqliteBus) => [bus.epoch, bus.earliestAvailableId, bus.lastEventId]

test.each([0, 1, 3, 5, 6, 99])(
  'trim(%i) deletes from the file and from every bus of the key',
  async (toId) => {
    const file = TestFile.forTest()
    const [bus, other, stranger] = [file.open(), file.openApart(), file.open({}, 'stranger')]
    await publishNotes(bus, 1, 6)
    await publishNotes(stranger, 100)
    await bus.trim(toId)

    const kept = range(Math.min(toId, 6) + 1, 6)
    expect(file.notes()).toEqual([...kept, 100])
    const killed = file.killed().open()
    for (const one of [bus, other, killed]) {
      await one.catchUp()
      expect(boundsOf(one)).toEqual([bus.epoch, 7 - kept.length, 6])
      const { events, truncated } = await readHistory(one)
      expect([events.map(({ id }) => id), truncated]).toEqual([kept, toId > 0])
    }
    expect(await killed.publish({ type: 'next' })).toMatchObject({ id: 7 })
  },
)

test('an emptied log continues, announces the gap, and evicts as before', async () => {
  const file = TestFile.forTest()
  await publishNotes(file.open(), 1, 3)
  await file.open().trim()
  await file.close()
  const bus = file.open({ ringSize: 2 })
  const { epoch } = bus
  expect(await nextFrames(bus.subscribe({ lastEventId: 2 }), 2)).toEqual([
    resync('ring_evicted', 2, 4, { epoch }),
    complete(0),
  ])
  for (let id = 4; id <= 9; id++) {
    await publishNotes(bus, id)
    expect(boundsOf(bus)).toEqual([epoch, Math.max(4, id - 1), id])
    expect(boundsOf(file.killed().open({ ringSize: 2 }))).toEqual(boundsOf(bus))
  }
})

test('it deletes events that have left the ring but share a row with later ones', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ ringSize: 2 })
  await publishNotes(bus, 1, 10)
  expect([bus.earliestAvailableId, file.notes()]).toEqual([9, range(1, 10)])
  await bus.trim(5)
  expect(file.notes()).toEqual(range(6, 10))
})

test('the rest of a row keeps its data, whatever that is', async () => {
  const file = TestFile.forTest()
  const data = [0, '"},{\\', { a: ['],[', { id: 1 }] }, '\\"', 'deep', 'é😀,\n']
  const writer = file.open()
  await Promise.all(data.map((one) => writer.publish({ type: 'any', data: one })))
  await file.close()
  file.change(`UPDATE resumable_bus_events SET json = replace(json, '"deep"', '${nestedJson(3900)}')`)
  for (const toId of [2, 3, 4, 5]) {
    await file.open().trim(toId)
    await file.close()
    const events = (await readHistory(file.open())).events.filter(({ id }) => id !== 5)
    expect(events.map((event) => event.data)).toEqual(data.slice(toId).filter((one) => one !== 'deep'))
  }
})

test('it works where the IDs have gone round in the places of the file', async () => {
  const file = TestFile.forTest()
  await file.open().publish({ type: 'first' })
  await file.close()
  const id = 2 ** 28 - 4
  moveOnlyEvent(file, id)
  const bus = file.open()
  for (const first of [1, 5]) {
    await publishNotes(bus, first, first + 3)
    expect(bus.lastEventId).toBe(id + first + 3)
  }
  await bus.trim(3)
  expect(file.notes()).toEqual(range(1, 8))
  for (let n = 0; n <= 8; n++) {
    await bus.trim(id + n)
    expect(file.notes()).toEqual(range(n + 1, 8))
    expect(boundsOf(file.killed().open())).toEqual([bus.epoch, id + n + 1, id + 8])
  }
})

test('a restored backup is noticed although the later events were trimmed', async () => {
  const file = TestFile.forTest()
  const { epoch } = file.open()
  await publishNotes(file.open(), 1)
  await file.close()
  copyFileSync(file.path, `${file.path}-copy`)
  await publishNotes(file.open(), 2)
  await file.open().trim()
  await file.close()
  copyFileSync(`${file.path}-copy`, file.path)
  expect(file.open().epoch).not.toBe(epoch)
})

test('a forced trim also deletes the stored states that lack the events', async () => {
  const file = TestFile.forTest()
  const bus = file.open()
  const last = createProjection(bus, { initial: '', reduce: (_, { data }) => `${data}`, storeAs: 'last' })
  await last.ready
  await publishNotes(bus, 1, 2)
  await file.close()
  const next = file.open()
  await publishNotes(next, 3, 4)
  await next.trim(2)
  expect(file.notes()).toEqual([2, 3, 4])
  await next.trim(3, { force: true })
  expect(file.notes()).toEqual([4])
})

// libsql is never opened by the bus itself.
if (SQLITE_LIBRARY.endsWith(':sqlite')) {
  test('with the option file, it overwrites the events and empties the WAL', async () => {
    const file = TestFile.forTest()
    const bus = file.open()
    for (const size of [10, 100_000, 10]) await bus.publish({ type: 'note', data: 'secret'.repeat(size) })
    await bus.publish({ type: 'note', data: 'public' })
    await bus.trim(3)
    const { path } = file.killed()
    const bytes = Buffer.concat([readFileSync(path), readFileSync(`${path}-wal`)])
    expect([bytes.includes('secret'), bytes.includes('public')]).toEqual([false, true])
  })
}
