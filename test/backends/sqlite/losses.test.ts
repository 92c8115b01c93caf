import { copyFileSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { describe, expect, test, vi } from 'vitest'
import { TestFile } from '../../support/sqlite/bus.ts'
import { TestDatabase } from '../../support/sqlite/database.ts'

/** A file whose process was killed after 2,000 events; some are in the main file, and some in `-wal` alone. */
async function killedFile(): Promise<{ file: TestFile; epoch: string; lastId: number }> {
  const file = TestFile.forTest()
  const bus = file.open()
  let lastId = 0
  for (let n = 0; n < 2000; n++) {
    lastId = bus.publish({ type: 'tick', data: 'x'.repeat(100) })?.id ?? lastId
    await undefined
  }
  await expect.poll(() => readFileSync(`${file.path}-last`).readDoubleLE(8)).toBe(lastId)
  return { file: file.killed(), epoch: bus.epoch, lastId }
}

const wal = (file: TestFile) => `${file.path}-wal`

/** How many bytes of `-wal` are in use. After them are pages of an earlier round, which differ in their salt. */
function usedBytes(file: TestFile): number {
  const bytes = readFileSync(wal(file))
  const frame = 24 + bytes.readUInt32BE(8)
  const saltAt = (at: number) => bytes.subarray(at, at + 8).toString('hex')
  let end = 32
  while (end + frame <= bytes.length && saltAt(end + 8) === saltAt(16)) end += frame
  return end
}

describe('events that a client has seen, and that are gone, are announced by a new epoch', () => {
  test.each<[string, (file: TestFile) => void]>([
    ['was deleted', (file) => rmSync(wal(file))],
    ['was cut off', (file) => truncateSync(wal(file), usedBytes(file) / 2)],
    [
      'has a wrong bit in its last page',
      (file) => {
        const bytes = readFileSync(wal(file))
        const at = usedBytes(file) - 10
        bytes[at] = (bytes[at] as number) ^ 1
        writeFileSync(wal(file), bytes)
      },
    ],
  ])('where the file -wal %s', async (_what, spoil) => {
    const { file, epoch, lastId } = await killedFile()
    spoil(file)
    const bus = file.open()
    expect(bus.lastEventId).toBeLessThan(lastId)
    expect(bus.epoch).not.toBe(epoch)
    const { type, data } = bus.subscribe({ lastEventId: lastId, epoch }).tryNext() ?? {}
    expect([type, data]).toMatchObject(['state_resync_required', { reason: 'epoch_reset' }])
    expect(file.killed().open().epoch).toBe(bus.epoch)
  })

  test('where an old copy of the file was put back, with or without the others', async () => {
    const file = TestFile.forTest()
    const bus = file.open()
    bus.publish({ type: 'old' })
    file.close()
    const copy = `${file.path}-copy`
    copyFileSync(file.path, copy)
    const { epoch } = file.open()
    expect(epoch).toBe(bus.epoch)
    file.open().publish({ type: 'new' })
    file.close()

    copyFileSync(copy, file.path)
    const restored = file.open()
    expect([restored.epoch === epoch, restored.lastEventId]).toEqual([false, 1])
    file.close()
    rmSync(`${file.path}-last`)
    expect(file.open().epoch).not.toBe(restored.epoch)
  })

  test('also if the last event was of a key whose time to live is over', async () => {
    const file = TestFile.forTest()
    const { epoch } = file.open()
    file.close()
    const copy = `${file.path}-copy`
    copyFileSync(file.path, copy)
    file.open().publish({ type: 'lost' })
    const room = file.open({ ttlMs: 1 }, 'room')
    room.publish({ type: 'last' })
    room.close()
    await vi.waitFor(() => expect(file.killed().keys()).toEqual(['bus']), 10_000)
    file.close()

    copyFileSync(copy, file.path)
    expect(file.open().epoch).not.toBe(epoch)
    file.close()
  })
})

test.each([10, 200_000])(
  'a log that lacks an event of %i characters is refused, and affects no other',
  (length) => {
    const file = TestFile.forTest()
    const bus = file.open()
    for (const type of ['first', 'lost', 'last']) {
      bus.publish({ type, data: 'x'.repeat(length) })
      void bus.lastEventId
    }
    file.close()
    file.change(`DELETE FROM resumable_bus_events WHERE json LIKE '%"lost"%'`)
    const other = file.open({}, 'other')
    expect(() => file.open()).toThrow(
      expect.objectContaining({
        code: 'file_damaged',
        cause: expect.objectContaining({ message: 'event 2 is missing' }),
      }),
    )
    expect(other.stats().backendAvailable).toBe(true)
    other.close()
    // The refused bus does not keep the file open.
    const next = new TestDatabase(file.path)
    file.open({ database: next.database }, 'other').close()
    next.close()
  },
)
