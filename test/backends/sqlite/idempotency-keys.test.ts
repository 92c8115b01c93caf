import { expect, onTestFinished, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { BusRegistry, readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, failing, TestDatabase } from '../../support/sqlite/database.ts'

const pay = (bus: SqliteBus, idempotencyKey: string, data: unknown = null) =>
  bus.publish({ type: 'paid', data }, { idempotencyKey })

function connect(file: TestFile): TestDatabase {
  const connection = new TestDatabase(file.path)
  onTestFinished(() => {
    file.close()
    connection.close()
  })
  return connection
}

test('a failed write does not use up its key', () => {
  const file = TestFile.forTest()
  const { disk, database } = failing(connect(file))
  const { bus } = file.observed({ database })
  disk.isFull = true
  expect(pay(bus, 'a', 'refused')).toBeUndefined()
  disk.isFull = false
  bus.publish({ type: 'said' })
  expect([pay(bus, 'a', 'stored'), pay(bus, 'a')]).toMatchObject(Array(2).fill({ id: 2, data: 'stored' }))
})

test('an event that waits for a full disk keeps its key, unless the process dies', async () => {
  const file = TestFile.forTest()
  const { disk, database } = failing(connect(file))
  const { bus } = file.observed({ database })
  const [stored, waiting] = [pay(bus, 'a'), pay(bus, 'b', 'waiting')]
  disk.isFull = true
  await undefined
  expect([pay(bus, 'a'), pay(bus, 'b'), bus.lastEventId]).toEqual([stored, waiting, 1])
  expect(pay(file.killed().open(), 'b', 'retry')).toMatchObject({ id: 2, data: 'retry' })
  disk.isFull = false
  bus.publish({ type: 'said' })
  expect([pay(bus, 'b'), pay(file.killed().open(), 'b'), bus.lastEventId]).toEqual([waiting, waiting, 3])
})

test('the buses of one log share their keys, and other logs of the file do not', async () => {
  const file = TestFile.forTest()
  const [a, b, stranger] = [file.open(), file.open(), file.open({}, 'stranger')]
  const subscriptions = [a.subscribe(), b.subscribe()]
  const events = [pay(a, 'x'), pay(b, 'x'), pay(b, 'y'), pay(a, 'y'), pay(a, 'z'), pay(file.open(), 'z')]
  expect(events.map((event) => event?.id)).toEqual([1, 1, 2, 2, 3, 3])
  for (const subscription of subscriptions) expect(await framesOf(subscription)).toEqual([1, 2, 3])
  expect(pay(stranger, 'z')?.id).toBe(1)
})

test('a key holds while its event has reached only one of two buses', () => {
  const file = TestFile.forTest()
  const [a, b] = [file.open(), file.open()]
  const retries: unknown[] = []
  a.subscribe({ filter: ({ id }) => id === 1 && retries.push(pay(b, 'x')) > 0 })
  const first = pay(a, 'x')
  expect([b.lastEventId, retries]).toEqual([1, [first]])
})

test.each(['COMMIT', 'ROLLBACK'])(
  "duplicates are found in the user's transaction, and after its %s",
  async (end) => {
    const file = TestFile.forTest()
    const { database } = connect(file)
    const { bus } = file.observed({ database })
    const subscription = bus.subscribe()
    const idsOn = (one: SqliteBus) => [...'abcb'].map((key) => pay(one, key)?.id)
    pay(bus, 'a')
    database.exec('BEGIN')
    expect(idsOn(bus)).toEqual([1, 2, 3, 2])
    database.exec(end)
    expect(idsOn(bus)).toEqual([1, 2, 3, 2])
    expect(await framesOf(subscription)).toEqual([1, 2, 3])
    expect(idsOn(file.killed().open())).toEqual([1, 2, 3, 2])
  },
)

test.each([1, 2, 3, 4])(
  'trim(%i) erases the keys of its events, and keeps the others of their row',
  (toId) => {
    const file = TestFile.forTest()
    const bus = file.open()
    for (const n of range(1, 4)) pay(bus, `note-${n}`)
    bus.trim(toId)
    expect(file.notes()).toEqual(range(toId + 1, 4))
    for (const one of [file.killed().open(), bus]) {
      expect(range(1, 4).map((n) => pay(one, `note-${n}`)?.id)).toEqual([
        ...range(5, 4 + toId),
        ...range(toId + 1, 4),
      ])
    }
  },
)

const IMITATION = '{"id":1,"v":"a","v":1,"type":"paid"}'

test.each([
  ['a string', { data: IMITATION }],
  ['a member name', { data: { [IMITATION]: 1 } }],
  ['an object', { data: { id: 1, v: 'a', '"v': 1, type: 'paid' } }],
  ['a value with quotes', { data: { id: 1, v: 'a","v":1,' } }],
  ['the type', { type: IMITATION }],
  ['the envelope', { v: 'a', idempotencyKey: 'a' }],
])('a stored key that is imitated in %s is no key', (_, input) => {
  const file = TestFile.forTest()
  const bus = file.open()
  const publish = (idempotencyKey?: string) => bus.publish({ type: 'said', ...input }, { idempotencyKey })
  for (const key of ['real', undefined, 'also real']) publish(key)
  file.close()
  const next = file.open()
  expect(['a', 'real', 'also real'].map((key) => pay(next, key)?.id)).toEqual([4, 1, 3])
})

test('keys that look like JSON survive a trim within their row, and a restart', async () => {
  const file = TestFile.forTest()
  const keys = [IMITATION, '},{"id":3,', '\\', '"]', '\0'.repeat(256), '\n\u2028']
  const bus = file.open()
  for (const key of ['first', '},{"id":3,"v":1,']) pay(bus, key)
  const events = keys.map((key) => pay(bus, key))
  bus.trim(2)
  file.close()
  const next = file.open()
  expect([keys.map((key) => pay(next, key)), (await readHistory(next)).events]).toEqual([events, events])
})

test('events that maxTotalBytes leaves only in the file keep their keys, even while they cannot be read', () => {
  const file = TestFile.forTest()
  let isBroken = false
  const database = changed(connect(file).database, (statement) => ({
    all(...values) {
      if (isBroken) throw new Error('disk I/O error')
      return statement.all(...values)
    },
  }))
  const { bus, reports } = file.observed({ database })
  new BusRegistry({ maxTotalBytes: 3000, idleMs: 0, create: () => bus }).get('room')
  const payAll = (data: string) => range(1, 20).map((n) => pay(bus, `${n}`, data))
  const events = payAll('x'.repeat(500))
  expect(bus.lastEventId).toBe(20)
  isBroken = true
  const refused = pay(bus, '1')
  isBroken = false
  expect([refused, reports.at(-1)]).toMatchObject([
    undefined,
    { type: 'event_rejected', error: { code: 'file_unavailable' } },
  ])
  expect([payAll('retry'), bus.lastEventId]).toEqual([events, 20])
})

test('a log that is too large to load into memory opens with all its keys', () => {
  const file = TestFile.forTest()
  const idsOn = (bus: SqliteBus, data: string) => range(1, 15).map((n) => pay(bus, `${n}`, data)?.id)
  idsOn(file.open(), 'x'.repeat(100_000))
  file.close()
  expect(idsOn(file.open(), 'retry')).toEqual(range(1, 15))
})

test('a key that a larger ring finds twice holds until its newer event is gone', () => {
  const file = TestFile.forTest()
  const small = file.open({ ringSize: 2 })
  expect([...'xabca'].map((key) => pay(small, key)?.id)).toEqual(range(1, 5))
  file.close()
  const large = file.open({ ringSize: 10 })
  expect(large.earliestAvailableId).toBeLessThanOrEqual(2)
  large.trim(2)
  expect(pay(large, 'a')?.id).toBe(5)
  large.trim(5)
  expect(pay(large, 'a')?.id).toBe(6)
})
