import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { BusRegistry, readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { pass } from '../../support/clock.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { failing, TestDatabase } from '../../support/sqlite/database.ts'

const maxAgeMs = 10_000
/** How long an expired event may stay in the file. */
const SWEEP_MS = 1000
const counting = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }

// One clock for all tests, since deadlines share a timer.
beforeAll(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] }))
afterAll(() => void vi.useRealTimers())

async function spyOnConsole() {
  // An error is printed at most once a minute.
  await pass(60_000)
  const spy = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => spy.mockRestore())
  return spy
}

test.each(['open', 'closed'])('events leave the file of a quiet log that is %s', async (state) => {
  const file = TestFile.forTest()
  publishNotes(file.open({}, 'forever'), 100)
  const bus = file.open({ maxAgeMs })
  publishNotes(bus, 1, 3)
  await pass(5000)
  publishNotes(bus, 4, 5)
  if (state === 'closed') bus.close()
  await pass(4999)
  expect(file.notes()).toEqual([1, 2, 3, 4, 5, 100])
  await pass(1 + SWEEP_MS)
  expect(file.notes()).toEqual([4, 5, 100])
  await pass(5000)
  expect(file.notes()).toEqual([100])

  const next = state === 'closed' ? file.open({ maxAgeMs }) : bus
  expect([next.epoch, next.earliestAvailableId, next.lastEventId]).toEqual([bus.epoch, 6, 5])
  publishNotes(next, 6)
  await pass(maxAgeMs + SWEEP_MS)
  expect(file.notes()).toEqual([100])
})

test('ages survive a kill, and opening the file cleans every log', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  publishNotes(file.open({ maxAgeMs }, 'other'), 100)
  publishNotes(bus, 1)
  await pass(5000)
  publishNotes(bus, 2)
  const killed = file.killed()
  await pass(5000)
  killed.open({}, 'unrelated')
  expect(killed.notes()).toEqual([2])
  const next = killed.open({ maxAgeMs })
  await pass(4999)
  expect((await readHistory(next)).events).toMatchObject([{ id: 2 }])
  // No timer runs, so the bus must know the age itself.
  vi.setSystemTime(Date.now() + 1)
  expect(await readHistory(next)).toMatchObject({ events: [], truncated: true, lastEventId: 2 })
})

test('a new event does not take the age of a burst that was loaded just before', async () => {
  const file = TestFile.forTest()
  publishNotes(file.open({ maxAgeMs }), 1, 200)
  file.close()
  await pass(5000)
  const bus = file.open({ maxAgeMs })
  publishNotes(bus, 201)
  await pass(9999)
  expect(bus.earliestAvailableId).toBe(201)
})

test('events of a long turn keep their own ages', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  publishNotes(bus, 1, 2)
  vi.advanceTimersByTime(3000)
  publishNotes(bus, 3)
  await pass(7000 + SWEEP_MS)
  expect(file.notes()).toEqual([3])
})

test('a burst does not give its time to the events of the next turn', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  publishNotes(bus, 1, 100)
  await pass(3000)
  publishNotes(bus, 101)
  await pass(7000 + SWEEP_MS)
  expect([bus.earliestAvailableId, file.notes()]).toEqual([101, [101]])
})

test('events without a time count from the first open with the option', async () => {
  const file = TestFile.forTest()
  publishNotes(file.open(), 1, 2)
  file.close()
  await pass(60_000)
  file.open({ maxAgeMs })
  file.close()
  await pass(5000)
  publishNotes(file.open(), 3)
  file.close()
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
    publishNotes(lenient, 1)
    await pass(maxAgeMs + SWEEP_MS)
    expect([lenient.earliestAvailableId, file.notes()]).toEqual([2, []])
    publishNotes(lenient, 2)
    strict.close()
    await pass(60_000)
    expect(file.notes()).toEqual([2])
  })

  test('a stricter bus enforces its own on events that wait for a transaction', async () => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const [lenient, other] = [file.open({ database }), file.open({ database }, 'other')]
    database.exec('BEGIN')
    publishNotes(lenient, 1)
    publishNotes(other, 100)
    file.open({ database, maxAgeMs })
    database.exec('COMMIT')
    await pass(maxAgeMs - 1)
    expect(file.notes()).toEqual([1, 100])
    await pass(1 + SWEEP_MS)
    expect(file.notes()).toEqual([100])
  })

  test.each([
    [0, [1]],
    [60_000, [1]],
    [2000, []],
  ])('a closed key has that of the bus that opened it last: %i', async (last, kept) => {
    const file = TestFile.forTest()
    publishNotes(file.open({ maxAgeMs }), 1)
    file.open({ maxAgeMs: last })
    file.close()
    await pass(last === 2000 ? 2000 : 30_000)
    file.open({}, 'unrelated')
    expect(file.notes()).toEqual(kept)
  })
})

test('a clock that was set back keeps no event for longer', async () => {
  const file = TestFile.forTest()
  const bus = file.open({ maxAgeMs })
  publishNotes(bus, 1)
  await pass(0)
  vi.setSystemTime(Date.now() - 3_600_000)
  publishNotes(bus, 2)
  await pass(maxAgeMs + SWEEP_MS)
  expect(file.notes()).toEqual([])
})

describe('a projection with storeAs', () => {
  test('survives the expiry of its events, however short the limit', async () => {
    const file = TestFile.forTest()
    const bus = file.open({ maxAgeMs: 1 })
    createProjection(bus, counting)
    publishNotes(bus, 1, 3)
    await pass(1)
    file.open({}, 'unrelated')
    expect(file.notes()).toEqual([])
    expect(createProjection(file.killed().open({ maxAgeMs: 1 }), counting).value).toBe(3)
  })

  test('survives a kill after which its events expire', async () => {
    const file = TestFile.forTest()
    const bus = file.open({ maxAgeMs })
    createProjection(bus, counting)
    publishNotes(bus, 1, 3)
    await pass(SWEEP_MS)
    const killed = file.killed()
    await pass(60_000)
    expect(createProjection(killed.open({ maxAgeMs }), counting).value).toBe(3)
  })
})

describe('expired events that a stored state lacks', () => {
  /** A file whose process was killed long ago, with three events of which each state has `saved`. */
  async function killedWith(saved: number, ...projections: (typeof counting)[]): Promise<TestFile> {
    const file = TestFile.forTest()
    const bus = file.open({ maxAgeMs })
    for (const options of projections) await createProjection(bus, options).ready
    publishNotes(bus, 1, saved)
    await pass(SWEEP_MS)
    publishNotes(bus, saved + 1, 3)
    await pass(0)
    const killed = file.killed()
    file.close()
    await pass(60_000)
    killed.open({}, 'unrelated')
    expect(killed.notes()).toEqual(range(saved + 1, 3))
    return killed
  }

  test.each([0, 2])(
    'stay until every projection has them, however late it starts (%i saved)',
    async (saved) => {
      const projections = [counting, { ...counting, storeAs: 'loaded', load: () => null }]
      const file = await killedWith(saved, ...projections)
      const { bus, reports } = file.observed({ maxAgeMs })
      publishNotes(bus, 4)
      await pass(maxAgeMs + SWEEP_MS)
      publishNotes(bus, 5)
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
      expect(bus.subscribe({ from: 'earliest' }).tryNext()?.type).toBe('replay_complete')
      const other = createProjection(bus, { ...counting, storeAs: 'new' })
      await expect(other.ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
      expect(createProjection(bus, { ...counting, initial: 100 }).value).toBe(103)
    },
  )

  test.each([0, 1])(
    'are reported once if the projection stays away, and go with its state (%i saved)',
    async (saved) => {
      const file = await killedWith(saved, counting)
      const { bus, reports } = file.observed({ maxAgeMs })
      await pass(600_000)
      publishNotes(bus, 4)
      await pass(600_000)
      expect(reports).toMatchObject([{ error: { code: 'projection_behind', names: ['count'] } }])
      bus.trim(2, { force: true })
      expect(file.notes()).toEqual([])
    },
  )

  test('are bounded by ringSize', async () => {
    const file = await killedWith(1, counting)
    const bus = file.open({ maxAgeMs, ringSize: 4 })
    for (const n of range(4, 7)) {
      publishNotes(bus, n)
      await pass(maxAgeMs + SWEEP_MS)
    }
    expect(file.notes()).toEqual([])
  })
})

test('events that a memory limit has left only in the file expire on time', async () => {
  const file = TestFile.forTest()
  const bus = new BusRegistry({ maxTotalBytes: 1, idleMs: 0, create: () => file.open({ maxAgeMs }) }).get(
    'room',
  )
  for (const n of range(1, 5)) {
    publishNotes(bus, n)
    await pass(100)
  }
  const replay = bus.subscribe({ from: 'earliest' })
  await pass(maxAgeMs - 400)
  expect(replay.tryNext()?.id).toBe(3)
  expect((await readHistory(bus)).events.map(({ id }) => id)).toEqual([3, 4, 5])
})

describe('deletion is retried', () => {
  test('after a transaction of the user', async () => {
    const file = TestFile.forTest()
    const { database } = new TestDatabase(file.path)
    const bus = file.open({ database, maxAgeMs })
    publishNotes(bus, 1)
    await pass(0)
    database.exec('BEGIN')
    await pass(maxAgeMs + SWEEP_MS)
    expect(bus.earliestAvailableId).toBe(2)
    database.exec('ROLLBACK')
    await pass(SWEEP_MS)
    expect(file.notes()).toEqual([])
  })

  test('after a failed write, which is printed', async () => {
    const printed = await spyOnConsole()
    const file = TestFile.forTest()
    const { disk, database } = failing(new TestDatabase(file.path))
    publishNotes(file.open({ database, maxAgeMs }), 1)
    disk.isFull = true
    await pass(maxAgeMs + 5 * SWEEP_MS)
    expect(printed.mock.calls).toMatchObject([[expect.stringMatching(/expired.*file_full/s)]])
    disk.isFull = false
    await pass(SWEEP_MS)
    expect(file.notes()).toEqual([])
  })
})

test('a damaged log does not keep the events of others', async () => {
  const printed = await spyOnConsole()
  const file = TestFile.forTest()
  publishNotes(file.open({ maxAgeMs }, 'damaged'), 1)
  publishNotes(file.open({ maxAgeMs }), 2)
  file.close()
  file.change("UPDATE resumable_bus_events SET json = '[{' WHERE json LIKE '%note-1%'")
  await pass(maxAgeMs)
  file.open({}, 'unrelated')
  expect(file.notes()).toEqual([])
  expect(printed.mock.calls).toMatchObject([[expect.stringContaining('file_damaged')]])
})
