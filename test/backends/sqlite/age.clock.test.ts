import { describe, expect, test, vi } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { readHistory } from '../../../src/index.ts'
import { work } from '../../conformance/stored-site.ts'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns as pass } from '../../support/clock.ts'
import { useConsole } from '../../support/console.ts'
import { connectFailing } from '../../support/sqlite/app.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { replayOf } from '../../support/sqlite/frames.ts'

const maxAgeMs = 10_000
/** How long an expired event may stay in the file. */
const SWEEP_MS = 1000
const counting = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }

const printed = useConsole()

async function countOn(bus: SqliteBus, initial = 0): Promise<number> {
  const projection = createProjection(bus, { ...counting, initial })
  await projection.ready
  return projection.value
}

/** Opens another key, whose process then cleans every log. */
async function visit(file: TestFile): Promise<void> {
  file.open({}, 'unrelated')
  await pass(0)
}

test.each(['open', 'closed'])('events leave the file of a quiet log that is %s', async (state) => {
  const file = TestFile.forTest()
  await publishNotes(file.open({}, 'forever'), 100)
  const bus = file.open({ maxAgeMs })
  await publishNotes(bus, 1, 3)
  await pass(5000)
  await publishNotes(bus, 4, 5)
  if (state === 'closed') await bus.close()
  await pass(4999)
  expect(file.notes()).toEqual([1, 2, 3, 4, 5, 100])
  await pass(1 + SWEEP_MS)
  expect(file.notes()).toEqual([4, 5, 100])
  await pass(5000)
  expect(file.notes()).toEqual([100])

  const next = state === 'closed' ? file.open({ maxAgeMs }) : bus
  expect([next.epoch, next.earliestAvailableId, next.lastEventId]).toEqual([bus.epoch, 6, 5])
  await publishNotes(next, 6)
  await pass(maxAgeMs + SWEEP_MS)
  expect(file.notes()).toEqual([100])
})

test('ages survive a kill, and opening the file cleans every log', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  await publishNotes(file.open({ maxAgeMs }, 'other'), 100)
  await publishNotes(bus, 1)
  await pass(5000)
  await publishNotes(bus, 2)
  const killed = file.killed()
  await pass(5000)
  await visit(killed)
  expect(killed.notes()).toEqual([2])
  const next = killed.open({ maxAgeMs })
  await pass(4999)
  expect((await readHistory(next)).events).toMatchObject([{ id: 2 }])
  // No timer runs, so the bus must know the age itself.
  vi.setSystemTime(Date.now() + 1)
  expect(await readHistory(next)).toMatchObject({ events: [], truncated: true, lastEventId: 2 })
})

test('a burst does not give its time to the events of the next turn', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  await publishNotes(bus, 1, 100)
  await pass(3000)
  await publishNotes(bus, 101)
  await pass(7000 + SWEEP_MS)
  expect([bus.earliestAvailableId, file.notes()]).toEqual([101, [101]])
})

test('events without a time count from the first open with the option', async () => {
  const file = TestFile.forTest()
  await publishNotes(file.open(), 1, 2)
  await file.close()
  await pass(60_000)
  file.open({ maxAgeMs })
  await file.close()
  await pass(5000)
  await publishNotes(file.open(), 3)
  await file.close()
  await pass(4999)
  const bus = file.open({ maxAgeMs })
  expect(bus.earliestAvailableId).toBe(1)
  await pass(1 + SWEEP_MS)
  expect([bus.earliestAvailableId, file.notes()]).toEqual([3, [3]])
})

describe('with different limits on one key', () => {
  test('an open bus enforces its own, for all buses', async () => {
    const file = TestFile.forTest()
    const strict = file.open({ maxAgeMs })
    const lenient = file.open()
    await publishNotes(lenient, 1)
    await pass(maxAgeMs + SWEEP_MS)
    expect([lenient.earliestAvailableId, file.notes()]).toEqual([2, []])
    await publishNotes(lenient, 2)
    await strict.close()
    await pass(60_000)
    expect(file.notes()).toEqual([2])
  })

  test.each([
    [0, [1]],
    [60_000, [1]],
    [2000, []],
  ])('a closed key has that of the bus that opened it last: %i', async (last, kept) => {
    const file = TestFile.forTest()
    await publishNotes(file.open({ maxAgeMs }), 1)
    file.open({ maxAgeMs: last })
    await file.close()
    await pass(last === 2000 ? 2000 : 30_000)
    await visit(file)
    expect(file.notes()).toEqual(kept)
  })
})

test('a clock that was set back keeps no event for longer', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  await publishNotes(bus, 1)
  await pass(0)
  vi.setSystemTime(Date.now() - 3_600_000)
  await publishNotes(bus, 2)
  await pass(maxAgeMs + SWEEP_MS)
  expect(file.notes()).toEqual([])
})

describe('a projection with storeAs', () => {
  test('survives the expiry of its events, however short the limit', async () => {
    const file = TestFile.forTest()
    const bus = file.open({ maxAgeMs: 1 })
    await countOn(bus)
    await publishNotes(bus, 1, 3)
    await pass(2 * SWEEP_MS)
    expect(file.notes()).toEqual([])
    expect(await countOn(file.killed().open({ maxAgeMs: 1 }))).toBe(3)
  })

  test('survives a kill after which its events expire', async () => {
    const file = TestFile.forTest()
    const bus = file.open({ maxAgeMs })
    await countOn(bus)
    await publishNotes(bus, 1, 3)
    await pass(SWEEP_MS)
    const killed = file.killed()
    await pass(60_000)
    expect(await countOn(killed.open({ maxAgeMs }))).toBe(3)
  })
})

describe('expired events that a stored state lacks', () => {
  /** A file whose process was killed long ago, with three events of which each state has `saved`. */
  async function killedWith(saved: number, ...projections: (typeof counting)[]): Promise<TestFile> {
    const file = TestFile.forTest()
    const bus = file.open({ maxAgeMs })
    for (const options of projections) await createProjection(bus, options).ready
    await publishNotes(bus, 1, saved)
    await pass(SWEEP_MS)
    await publishNotes(bus, saved + 1, 3)
    await pass(0)
    const killed = file.killed()
    await file.close()
    await pass(60_000)
    await visit(killed)
    expect(killed.notes()).toEqual(range(saved + 1, 3))
    return killed
  }

  test.each([0, 2])(
    'stay until every projection has them, however late it starts (%i saved)',
    async (saved) => {
      const projections = [counting, { ...counting, storeAs: 'loaded', load: () => null }]
      const file = await killedWith(saved, ...projections)
      const { bus, reports } = file.observed({ maxAgeMs })
      await publishNotes(bus, 4)
      await pass(maxAgeMs + SWEEP_MS)
      await publishNotes(bus, 5)
      for (const options of projections) {
        const projection = createProjection(bus, options)
        await projection.ready
        expect(projection.value).toBe(5)
        await pass(SWEEP_MS)
      }
      expect(file.notes()).toEqual([5])
      await pass(600_000)
      expect([file.notes(), reports]).toEqual([[], []])
    },
  )

  test.each([maxAgeMs, 1e9, 0])(
    'reach no subscriber, page or new projection (maxAgeMs %i)',
    async (limit) => {
      const { bus } = (await killedWith(0, counting)).observed({ maxAgeMs: limit })
      expect(await readHistory(bus)).toMatchObject({ events: [], truncated: true, lastEventId: 3 })
      expect(await replayOf(bus, { from: 'earliest' })).toEqual([])
      const other = createProjection(bus, { ...counting, storeAs: 'new' })
      await expect(other.ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
      expect(await countOn(bus, 100)).toBe(103)
    },
  )

  test.each([0, 1])(
    'are reported once if the projection stays away, and go with its state (%i saved)',
    async (saved) => {
      const file = await killedWith(saved, counting)
      const { bus, reports } = file.observed({ maxAgeMs })
      await pass(600_000)
      await publishNotes(bus, 4)
      await pass(600_000)
      expect(reports).toMatchObject([{ error: { code: 'projection_behind', names: ['count'] } }])
      await bus.trim(2, { force: true })
      expect(file.notes()).toEqual([])
    },
  )

  test('reach no handler', async () => {
    const { bus } = (await killedWith(0, counting)).observed({ maxAgeMs })
    await publishNotes(bus, 4)
    expect(await work(bus, { epoch: bus.epoch })).toEqual([{ from: 1, to: 3 }, 4])
  })
})

describe('deletion is retried', () => {
  test('after a transaction of the user', async () => {
    const file = TestFile.forTest()
    const database = file.connect()
    const bus = file.open({ database, maxAgeMs })
    await publishNotes(bus, 1)
    await pass(0)
    database.exec('BEGIN')
    await pass(maxAgeMs + SWEEP_MS)
    expect(bus.earliestAvailableId).toBe(2)
    database.exec('ROLLBACK')
    await pass(SWEEP_MS)
    expect(file.notes()).toEqual([])
  })

  test('after a failed write, which is printed', async () => {
    const file = TestFile.forTest()
    const { disk, database } = connectFailing(file)
    await publishNotes(file.observed({ database, maxAgeMs }).bus, 1)
    disk.isFull = true
    await pass(maxAgeMs + 5 * SWEEP_MS)
    expect(printed).toContainEqual(expect.stringMatching(/expired.*file_full/s))
    disk.isFull = false
    await pass(SWEEP_MS)
    expect(file.notes()).toEqual([])
  })
})

test('a damaged log does not keep the events of others', async () => {
  const file = TestFile.forTest()
  await publishNotes(file.open({ maxAgeMs }, 'damaged'), 1)
  await publishNotes(file.open({ maxAgeMs }), 2)
  await file.close()
  file.change("UPDATE resumable_bus_events SET json = '[{' WHERE json LIKE '%note-1%'")
  await pass(maxAgeMs)
  await visit(file)
  expect(file.notes()).toEqual([])
})

test('events are held for a projection that was still loading when its process was killed', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  createProjection(bus, { ...counting, load: () => new Promise<never>(() => {}) })
  await publishNotes(bus, 1)
  const killed = file.killed()
  await pass(maxAgeMs + SWEEP_MS)
  expect(await countOn(killed.open({ maxAgeMs }))).toBe(1)
})
