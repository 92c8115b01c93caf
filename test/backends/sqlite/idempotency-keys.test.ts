import { expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { TestFile } from '../../support/sqlite/bus.ts'

const pay = (bus: SqliteBus, idempotencyKey: string, data: unknown = null) =>
  bus.publish({ type: 'paid', data }, { idempotencyKey })

/** Publishes in one turn, so that the events share a row. */
async function idsOf(bus: SqliteBus, keys: readonly string[]): Promise<(number | undefined)[]> {
  return (await Promise.all(keys.map((key) => pay(bus, key)))).map((event) => event?.id)
}

const notes = range(1, 4).map((n) => `note-${n}`)

test.each([1, 2, 3, 4])(
  'trim(%i) erases the keys of its events, and keeps the others of their row',
  async (toId) => {
    const file = TestFile.forTest()
    const bus = file.open()
    await idsOf(bus, notes)
    await bus.trim(toId)
    expect(file.notes()).toEqual(range(toId + 1, 4))
    for (const one of [file.killed().open(), bus])
      expect(await idsOf(one, notes)).toEqual([...range(5, 4 + toId), ...range(toId + 1, 4)])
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
])('a stored key that is imitated in %s is no key', async (_, input) => {
  const file = TestFile.forTest()
  const bus = file.open()
  const publish = (idempotencyKey?: string) => bus.publish({ type: 'said', ...input }, { idempotencyKey })
  for (const key of ['real', undefined, 'also real']) void publish(key)
  await file.close()
  // The index of keys is built from the rows after an earlier release has written the file.
  file.change('UPDATE resumable_bus_file SET has_times = 1')
  expect(await idsOf(file.open(), ['a', 'real', 'also real'])).toEqual([4, 1, 3])
})

test('keys that look like JSON survive a trim within their row, and a restart', async () => {
  const file = TestFile.forTest()
  const keys = [IMITATION, '},{"id":3,', '\\', '"]', '\0'.repeat(256), '\n\u2028']
  const bus = file.open()
  for (const key of ['first', '},{"id":3,"v":1,']) pay(bus, key)
  const events = await Promise.all(keys.map((key) => pay(bus, key)))
  await bus.trim(2)
  await file.close()
  const next = file.open()
  expect([await Promise.all(keys.map((key) => pay(next, key))), (await readHistory(next)).events]).toEqual([
    events,
    events,
  ])
})

test('a key that a larger ring finds twice holds until its newer event is gone', async () => {
  const file = TestFile.forTest()
  const small = file.open({ ringSize: 2 })
  for (const key of 'xabca') await pay(small, key)
  expect(small.lastEventId).toBe(5)
  await file.close()
  const large = file.open({ ringSize: 10 })
  expect(large.earliestAvailableId).toBeLessThanOrEqual(2)
  await large.trim(2)
  expect(await idsOf(large, ['a'])).toEqual([5])
  await large.trim(5)
  expect(await idsOf(large, ['a'])).toEqual([6])
})
