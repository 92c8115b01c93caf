import { rmSync } from 'node:fs'
import { describe, expect, it, onTestFinished } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { type BusEvent, type BusLike, EventBus } from '../../../src/index.ts'
import { nested } from '../../support/bus/nested.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'

/** The state that a projection reaches from a saved one, or the code of its error. */
async function restored(bus: BusLike, data: string, epoch: string): Promise<string> {
  const projection = createProjection(bus, {
    initial: '',
    reduce: (text, event: BusEvent) => text + event.data,
    load: () => ({ data, lastEventId: data.length, epoch }),
  })
  return projection.ready
    .then(
      () => projection.value,
      ({ code }) => code,
    )
    .finally(() => projection.close())
}

/** Opens the file, publishes each letter, closes it, and returns the epoch. */
async function write(file: TestFile, letters: string): Promise<string> {
  const bus = file.open()
  for (const data of letters) await bus.publish({ type: 'letter', data })
  await file.close()
  return bus.epoch
}

describe('a saved state', () => {
  it.each([
    [10, 'abcde'],
    [3, 'snapshot_too_old'],
  ])('of another log is never continued (ringSize %i)', async (ringSize, expected) => {
    const file = TestFile.forTest()
    await write(file, 'abcde')
    expect(await restored(file.open({ ringSize }), 'OLD', 'another')).toBe(expected)
  })

  it('of an earlier epoch is continued if the log has kept its events, and rebuilt if not', async () => {
    const file = TestFile.forTest()
    const epoch = await write(file, 'abc')
    for (const letters of ['de', 'fg']) {
      rmSync(`${file.path}-last`)
      expect(await write(file, letters)).not.toBe(epoch)
    }
    expect(await restored(file.open(), 'ABC', epoch)).toBe('ABCdefg')
    expect(await restored(file.open(), 'ABCX', epoch)).toBe('abcdefg')
  })

  it.each([
    [0, 'ABCd'],
    [3, 'ABCd'],
    [4, 'snapshot_too_old'],
  ])('of three events, on a bus that starts after %i, gives %s', async (startAfterId, expected) => {
    const bus = new EventBus({ startAfterId })
    bus.publish({ type: 'letter', data: 'd' })
    expect(await restored(bus, 'ABC', 'earlier')).toBe(expected)
  })
})

describe.each([{ storeAs: 'state' }, { load: () => null, save() {} }])(
  'a state that JSON changes (%j)',
  (storage) => {
    const report = { type: 'callback_error', error: { code: 'state_not_json' } }

    it('is reported at once if it is the initial one, and only once', async () => {
      const { bus, reports } = TestFile.forTest().observed()
      const { ready } = createProjection(bus, { initial: new Set(), reduce: () => new Set(), ...storage })
      expect(reports).toMatchObject([report])
      await ready
      await bus.publish({ type: 'tick' })
      await bus.close()
      expect(reports).toHaveLength(1)
    })

    it.each([[new Map()], [NaN], [1n], [nested(5000)]])(
      'is reported when it is stored (%#)',
      async (value) => {
        const { bus, reports } = TestFile.forTest().observed()
        await createProjection<object>(bus, { initial: {}, reduce: () => ({ value }), ...storage }).ready
        await bus.publish({ type: 'tick' })
        await bus.close()
        expect(reports[0]).toMatchObject(report)
      },
    )
  },
)

it('a projection fails if the file turns out to be damaged, and never serves the state without them', async () => {
  const file = TestFile.forTest()
  const writer = file.open()
  // More than one read returns.
  for (let n = 0; n < 30; n++) await writer.publish({ type: 'line', data: 'x'.repeat(100_000) })
  await file.close()
  let isBroken = false
  const disk = new TestDatabase(file.path)
  onTestFinished(() => disk.close())
  const database = changed(disk.database, (statement) => ({
    all(...values) {
      if (isBroken)
        throw Object.assign(new Error('database disk image is malformed'), { code: 'SQLITE_CORRUPT' })
      return statement.all(...values)
    },
  }))
  const { bus } = file.observed({ database })
  function reduce(count: number): number {
    isBroken = true
    return count + 1
  }
  const projection = createProjection(bus, { initial: 0, reduce, storeAs: 'count' })
  await expect(projection.ready).rejects.toMatchObject({ code: 'file_damaged' })
  await bus.close()
})
