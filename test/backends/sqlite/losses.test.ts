import { copyFileSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { SQLITE_LIBRARY } from '../../support/sqlite/database.ts'
import { nextFrames } from '../../support/sqlite/frames.ts'

/** A file whose process was killed after 2,000 events; some are in the main file, and some in `-wal` alone. */
async function killedFile(): Promise<{ file: TestFile; epoch: string; lastId: number }> {
  const file = TestFile.forTest()
  const bus = file.open()
  let lastId = 0
  for (let n = 0; n < 2000; n++) {
    lastId = (await bus.publish({ type: 'tick', data: 'x'.repeat(100) }))?.id ?? lastId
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
    expect(await nextFrames(bus.subscribe({ lastEventId: lastId, epoch }), 1)).toMatchObject([
      { reason: 'epoch_reset' },
    ])
    expect(file.killed().open().epoch).toBe(bus.epoch)
  })

  test('where an old copy of the file was put back, with or without the others', async () => {
    const file = TestFile.forTest()
    const bus = file.open()
    await bus.publish({ type: 'old' })
    await file.close()
    const copy = `${file.path}-copy`
    copyFileSync(file.path, copy)
    const { epoch } = file.open()
    expect(epoch).toBe(bus.epoch)
    await file.open().publish({ type: 'new' })
    await file.close()

    copyFileSync(copy, file.path)
    const restored = file.open()
    expect([restored.epoch === epoch, restored.lastEventId]).toEqual([false, 1])
    await file.close()
    rmSync(`${file.path}-last`)
    expect(file.open().epoch).not.toBe(restored.epoch)
  })
})

if (SQLITE_LIBRARY === 'node:sqlite') {
  describe('a backup that is restored into the live file', () => {
    async function restored() {
      const file = TestFile.forTest()
      const [bus, quiet] = [file.open(), file.open({}, 'quiet')]
      const { backup, DatabaseSync } = process.getBuiltinModule('node:sqlite')
      const copy = async (from: string, to: string) => {
        using source = new DatabaseSync(from)
        await backup(source, to)
      }
      await publishNotes(bus, 1)
      await copy(file.path, `${file.path}-backup`)
      await publishNotes(quiet, 1)
      await publishNotes(bus, 2, 3)
      await expect.poll(() => readFileSync(`${file.path}-last`).readDoubleLE(8)).toBe(3)
      const [epoch, client] = [bus.epoch, quiet.subscribe()]
      await copy(`${file.path}-backup`, file.path)
      return { file, bus, epoch, client }
    }

    test('starts new epochs at the next write', async () => {
      const { bus, epoch, client } = await restored()
      expect(await bus.publish({ type: 'next' })).toMatchObject({ id: 2 })
      expect(bus.epoch).not.toBe(epoch)
      expect(await nextFrames(client, 1)).toMatchObject([{ reason: 'epoch_reset' }])
    })

    test.each(['open', 'openApart'] as const)('starts new epochs at the next %s', async (open) => {
      const { file, bus, epoch } = await restored()
      const next = file[open]()
      expect([next.epoch === epoch, next.lastEventId]).toEqual([false, 1])
      await bus.catchUp()
      expect(bus.epoch).toBe(next.epoch)
    })

    test('starts new epochs at the next publishIn', async () => {
      const file = TestFile.forTest()
      const database = file.connect()
      const bus = file.open({ database })
      const { backup, DatabaseSync } = process.getBuiltinModule('node:sqlite')
      await publishNotes(bus, 1)
      database.exec(`VACUUM INTO '${file.path}-backup'`)
      await publishNotes(bus, 2)
      const { epoch } = bus
      using source = new DatabaseSync(`${file.path}-backup`)
      await backup(source, file.path)
      bus.publishIn(database, { type: 'takes the ID of a lost event' })
      await bus.catchUp()
      expect([bus.epoch === epoch, bus.lastEventId]).toEqual([false, 2])
    })
  })
}
