/** `close()` stores the events that nobody has awaited before it returns. */

import { existsSync } from 'node:fs'
import { expect, test } from 'vitest'
import { createSqliteBus, type SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { range } from '../../support/bus/frames.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { SQLITE_LIBRARY, TestDatabase } from '../../support/sqlite/database.ts'
import { nextFrames } from '../../support/sqlite/frames.ts'
import { hops } from '../../support/until.ts'

const note = (bus: SqliteBus, n: number, idempotencyKey?: string) =>
  bus.publish({ type: 'note', data: `note-${n}` }, { idempotencyKey })

test.each(range(0, 12))(
  'each event and the end are stored once, %i microtasks after the first batch',
  async (count) => {
    const file = TestFile.forTest()
    const connection = new TestDatabase(file.path)
    const { bus, reports } = file.observed({ database: connection.database })
    const published = [note(bus, 1), note(bus, 2, 'key')]
    if (count > 0) await hops(count - 1)
    published.push(note(bus, 3), note(bus, 99, 'key'))
    const rest = [bus.end(), bus.close()]
    connection.close()
    expect(await Promise.all(published)).toMatchObject([{ id: 1 }, { id: 2 }, { id: 3 }, { id: 2 }])
    await Promise.all(rest)
    expect([file.notes(), file.open().ended, reports]).toEqual([[1, 2, 3], true, []])
  },
)

test('a burst of several batches is stored in order', async () => {
  const file = TestFile.forTest()
  const bus = file.open()
  const published = range(1, 1700).map((n) => note(bus, n))
  await undefined
  void bus.close()
  expect(file.notes()).toEqual(range(1, 1700))
  expect(await Promise.all(published)).toMatchObject(range(1, 1700).map((id) => ({ id, data: `note-${id}` })))
})

test('a retry resolves with the first event, and a new key is stored', async () => {
  const file = TestFile.forTest()
  const bus = file.open()
  await note(bus, 1, 'old')
  const published = [note(bus, 99, 'old'), note(bus, 2, 'new')]
  void bus.close()
  expect(file.notes()).toEqual([1, 2])
  published.push(note(file.open(), 99, 'new'))
  expect(await Promise.all(published)).toMatchObject([1, 2, 2].map((id) => ({ id, data: `note-${id}` })))
})

test('nothing is added to a log that another bus has ended', async () => {
  const file = TestFile.forTest()
  const [bus, other] = [file.open(), file.openApart()]
  void other.end()
  void other.close()
  const published = note(bus, 1)
  void bus.close()
  expect([await published, file.notes()]).toEqual([undefined, []])
})

test('the events count as published', async () => {
  const bus = TestFile.forTest().open()
  void publishNotes(bus, 1, 3)
  await bus.close()
  expect(bus.stats().published).toBe(3)
})

test('a stored projection gets the events, and saves them', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ ringSize: 0 })
  const last = createProjection(bus, { initial: '', reduce: (_, { data }) => `${data}`, storeAs: 'last' })
  await last.ready
  void publishNotes(bus, 1, 3)
  await bus.close()
  expect([last.value, file.notes()]).toEqual(['note-3', [1, 2, 3, 3]])
})

test('a bus whose database was closed first confirms only what it has stored, and still closes', async () => {
  const file = TestFile.forTest()
  const connection = new TestDatabase(file.path)
  const { bus } = file.observed({ database: connection.database })
  await note(bus, 1)
  connection.close()
  // libsql keeps the statements of a closed database working.
  const [outcome] = await Promise.allSettled([note(bus, 2)])
  await bus.close()
  expect(file.notes()).toEqual(outcome.status === 'rejected' ? [1] : [1, 2])
})

if (SQLITE_LIBRARY === 'node:sqlite') {
  test('the last bus releases its file before close() returns', () => {
    const { path } = TestFile.forTest()
    const bus = createSqliteBus({ file: path, key: 'bus' })
    void publishNotes(bus, 1)
    void bus.close()
    expect(existsSync(`${path}-wal`)).toBe(false)
  })
}

test('a file takes events again on a new connection, although the app still has a statement of the closed one', async () => {
  const file = TestFile.forTest()
  const statements = []
  for (const id of [1, 2]) {
    const database = file.connect()
    statements.push(database.prepare('SELECT 1 FROM sqlite_schema'))
    expect(await note(file.open({ database }), id)).toMatchObject({ id })
    await file.close()
  }
})

test('a projection with save gets them, and saves them', async () => {
  const bus = TestFile.forTest().open({ ringSize: 1 })
  const saved: number[] = []
  await createProjection(bus, {
    initial: 0,
    reduce: (count) => count + 1,
    load: () => null,
    save: ({ data }) => saved.push(data),
  }).ready
  await Promise.all([publishNotes(bus, 1, 3), bus.close()])
  expect(saved).toEqual([3])
})

test('another bus with maxAgeMs gets them, although the ring has dropped them', async () => {
  const file = TestFile.forTest()
  const [bus, other] = [file.open({ ringSize: 1 }), file.open({ ringSize: 1, maxAgeMs: 3_600_000 })]
  const reader = other.subscribe({ maxQueued: Infinity })
  await Promise.all([publishNotes(bus, 1, 1100), bus.close()])
  expect(await nextFrames(reader, 1100)).toEqual(range(1, 1100))
})

test("a projection's last save is called before its close() returns", async () => {
  const bus = TestFile.forTest().open()
  const saved: number[] = []
  const projection = createProjection(bus, {
    initial: 0,
    reduce: (count) => count + 1,
    load: () => null,
    save: ({ data }) => saved.push(data),
  })
  await projection.ready
  await publishNotes(bus, 1, 3)
  projection.close()
  expect(saved).toEqual([3])
})
