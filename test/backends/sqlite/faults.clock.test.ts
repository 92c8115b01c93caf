/** A file that fails while it is open. */

import { copyFileSync, renameSync, rmSync } from 'node:fs'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { BusRegistry } from '../../../src/index.ts'
import { DONE, range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { useConsole } from '../../support/console.ts'
import { connectFailing, withCode } from '../../support/sqlite/app.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { changed } from '../../support/sqlite/database.ts'
import { nextFrames, replayOf } from '../../support/sqlite/frames.ts'

const printed = useConsole()
const typesOf = (reports: { type: string }[]) => reports.map(({ type }) => type)
const OUTAGE = ['backend_unavailable', 'backend_available']

function onFailingDisk() {
  const file = TestFile.forTest()
  const { disk, database } = connectFailing(file)
  onTestFinished(() => {
    disk.isFull = false
  })
  return { file, disk, database, ...file.observed({ database }) }
}

test.each([
  ['file_full', 'max_page_count = 1', 'max_page_count = 100000'],
  ['file_read_only', 'query_only = ON', 'query_only = OFF'],
])(
  '%s is reported at once, fails a publish after timeoutMs, and ends without traffic',
  async (code, limit, free) => {
    const file = TestFile.forTest()
    const database = file.connect()
    const { bus, reports } = file.observed({ database })
    database.exec(`PRAGMA ${limit}`)
    const published = bus.publish({ type: 'large', data: 'x'.repeat(20_000) })
    await passWithTurns(0)
    expect(reports).toMatchObject([{ type: 'backend_unavailable', error: { code } }])
    await passWithTurns(20_000)
    await expect(published).rejects.toMatchObject({ code: 'backend_unavailable', cause: { code } })
    expect([bus.stats().backendAvailable, reports.length]).toEqual([false, 1])
    database.exec(`PRAGMA ${free}`)
    await passWithTurns(5000)
    expect([bus.stats().backendAvailable, typesOf(reports)]).toEqual([true, OUTAGE])
    expect(file.killed().open()).toMatchObject({ epoch: bus.epoch, lastEventId: 0 })
  },
)

describe('on a full disk', () => {
  test('events and the end wait, and are stored once and in order when there is room', async () => {
    const { bus, reports, disk } = onFailingDisk()
    const live = bus.subscribe()
    await publishNotes(bus, 1)
    disk.isFull = true
    const writes = [publishNotes(bus, 2, 3), bus.end()]
    await passWithTurns(3000)
    expect([bus.lastEventId, bus.ended]).toEqual([1, false])
    disk.isFull = false
    await passWithTurns(3000)
    await Promise.all(writes)
    expect([await nextFrames(live, 4), typesOf(reports)]).toEqual([[1, 2, 3, DONE], OUTAGE])
  })

  test('stored events stay readable, and rooms open', async () => {
    const { file, bus, disk, database } = onFailingDisk()
    await publishNotes(bus, 1, 2)
    disk.isFull = true
    expect(await replayOf(file.open({ database, ttlMs: 60_000 }))).toEqual([1, 2])
    expect(await replayOf(file.open({ database }, 'new'))).toEqual([])
  })

  test('a publish that fails does not use up its idempotency key', async () => {
    const { bus, disk } = onFailingDisk()
    const pay = (data: string) => bus.publish({ type: 'paid', data }, { idempotencyKey: 'key' })
    disk.isFull = true
    const refused = pay('refused')
    await passWithTurns(20_000)
    await expect(refused).rejects.toEqual(withCode('backend_unavailable'))
    disk.isFull = false
    await passWithTurns(5000)
    expect(await pay('stored')).toMatchObject({ id: 1, data: 'stored' })
  })

  test('a trim fails, and deletes nothing', async () => {
    const { file, bus, disk } = onFailingDisk()
    await publishNotes(bus, 1, 3)
    disk.isFull = true
    const trimmed = bus.trim(2).catch((error) => error)
    await passWithTurns(20_000)
    expect(await trimmed).toMatchObject({ code: 'backend_unavailable', cause: { code: 'file_full' } })
    expect([bus.earliestAvailableId, file.notes()]).toEqual([1, [1, 2, 3]])
  })

  test('a room that goes idle still stores its pending event', async () => {
    const { file, disk, database } = onFailingDisk()
    const rooms = new BusRegistry({ idleMs: 300, create: (key) => file.observed({ database }, key).bus })
    const job = rooms.get('job')
    disk.isFull = true
    void publishNotes(job, 1)
    await passWithTurns(5000)
    disk.isFull = false
    await passWithTurns(4000)
    expect([rooms.size, file.notes()]).toEqual([0, [1]])
  })

  test('close() gives up after timeoutMs, reports the loss, and leaves no timer', async () => {
    const timers = vi.getTimerCount()
    const { bus, reports, disk } = onFailingDisk()
    disk.isFull = true
    const published = bus.publish({ type: 'lost' })
    const closed = bus.close()
    await passWithTurns(20_000)
    await closed
    await expect(published).rejects.toEqual(withCode('backend_unavailable'))
    expect(typesOf(reports)).toEqual(['backend_unavailable'])
    expect(vi.getTimerCount()).toBeLessThanOrEqual(timers)
  })
})

test('an event that is too large for SQLite fails at once, and the other rooms of its turn are stored', async () => {
  const { file, bus, disk, database } = onFailingDisk()
  const other = file.open({ database }, 'other')
  disk.maxLength = 1000
  const outcomes = await Promise.allSettled([
    other.publish({ type: 'small' }),
    bus.publish({ type: 'large', data: 'x'.repeat(2000) }),
  ])
  expect(outcomes).toMatchObject([{ value: { id: 1 } }, { reason: { code: 'file_unavailable' } }])
  expect(await bus.publish({ type: 'small' })).toMatchObject({ id: 1 })
})

test('a replay waits through read errors, and loses nothing', async () => {
  const file = TestFile.forTest()
  await publishNotes(file.open(), 1, 5)
  await file.close()
  let isBroken = false
  const database = changed(file.connect(), (statement) => ({
    all(...values) {
      if (isBroken) throw new Error('disk I/O error')
      return statement.all(...values)
    },
  }))
  const { bus, reports } = file.observed({ database })
  isBroken = true
  const replay = replayOf(bus)
  await passWithTurns(20_000)
  isBroken = false
  await passWithTurns(5000)
  expect([await replay, typesOf(reports)]).toEqual([range(1, 5), OUTAGE])
})

// Windows does not let an open file go.
if (process.platform !== 'win32') {
  test.each<[string, (path: string) => void]>([
    ['moved', (path) => renameSync(path, `${path}-moved`)],
    ['deleted', rmSync],
    [
      'replaced',
      (path) => {
        copyFileSync(path, `${path}-copy`)
        renameSync(`${path}-copy`, path)
      },
    ],
  ])(
    'a file that was %s fails publishes at once, and has no successor before it is closed',
    async (_, remove) => {
      const file = TestFile.forTest()
      const { bus, reports } = file.observed()
      await publishNotes(bus, 1)
      remove(file.path)
      await passWithTurns(100)
      await expect(bus.publish({ type: 'lost' })).rejects.toEqual(withCode('file_unavailable'))
      expect(reports).toMatchObject([{ type: 'backend_unavailable', error: { code: 'file_unavailable' } }])
      expect(() => file.open({ database: file.connect() })).toThrow(withCode('file_in_use'))
      await file.close()
      for (const end of ['', '-wal', '-shm']) rmSync(file.path + end, { force: true })
      expect(await file.open().publish({ type: 'tick' })).toMatchObject({ id: 1 })
    },
  )
}

describe('damage to the second of three rows is a gap, and spares the other events', () => {
  const update = (json: string) => `UPDATE resumable_bus_events SET json = ${json}`

  test.each([
    ['it is gone', 'DELETE FROM resumable_bus_events', false],
    ['it is empty', update("''"), true],
    ['it has other JSON', update("'[null]'"), true],
    ['it is no UTF-8', update("CAST(json || x'ff' AS TEXT)"), true],
    ['it has lost its end', update('substr(json, 1, 30)'), false],
    ['a byte has changed', update(`replace(json, '"data":', '"data";')`), false],
  ])('%s', async (_, sql, isPrinted) => {
    const file = TestFile.forTest()
    const writer = file.open()
    for (const n of range(1, 3)) await publishNotes(writer, n)
    await file.close()
    file.change(`${sql} WHERE json LIKE '%note-2%'`)
    const { bus } = file.observed()
    expect(await replayOf(bus)).toEqual([1, 'state_resync_required', 3])
    if (isPrinted) expect(printed).toContainEqual(expect.stringContaining('damaged events'))
    expect(await bus.publish({ type: 'next' })).toMatchObject({ id: 4 })
  })
})
