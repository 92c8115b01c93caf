import { expect, onTestFinished, test, vi } from 'vitest'
import { EventBus, readHistory, type Subscription } from '../../../src/index.ts'
import { Program } from '../../support/programs.ts'
import { type BusOptions, TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'

vi.setConfig({ testTimeout: 120_000 })

/** 3 MB, which is more than a bus keeps in memory when it opens. */
function fill(bus: EventBus): void {
  for (let n = 0; n < 300; n++) bus.publish({ type: 'line', data: 'x'.repeat(10_000) })
}

function reopened(options: BusOptions = {}) {
  const file = TestFile.forTest()
  fill(file.open(options))
  file.close()
  const disk = { reads: 0, isBroken: false }
  const database = changed(new TestDatabase(file.path).database, (statement) => ({
    all(...values) {
      if (disk.isBroken) throw new Error('disk I/O error')
      disk.reads++
      return statement.all(...values)
    },
  }))
  return { disk, ...file.observed({ ...options, database }) }
}

function readAll(subscription: Subscription): (number | string)[] {
  const frames: (number | string)[] = []
  for (let frame = subscription.tryNext(); frame; frame = subscription.tryNext())
    frames.push(frame.id ?? frame.type)
  void subscription.return()
  return frames
}

test('a log of ten times maxTotalBytes opens, projects and replays under the heap cap of its writer', async () => {
  vi.stubEnv('NODE_OPTIONS', '--max-old-space-size=56 --max-semi-space-size=2')
  onTestFinished(() => void vi.unstubAllEnvs())
  const file = TestFile.forTest()
  for (const [storeAs, published] of [
    ['first', 4000],
    ['second', 0],
  ] as const) {
    const program = await Program.start('backends/sqlite/programs/large-log.ts', file.path, storeAs)
    expect(await program.said()).toEqual({ published, reduced: 4000, replayed: 4000 })
    await program.over
  }
})

test.each<[string, (bus: EventBus) => void]>([
  ['eviction', fill],
  ['close', (bus) => bus.close()],
  ['a trim', (bus) => bus.trim(75)],
])('a reopened log replays like one in memory, also across %s', (_, interrupt) => {
  for (const limit of [{ ringSize: 280, maxQueuedBytes: 1e8 }, { maxRingBytes: 2_500_000 }]) {
    const options = { ...limit, maxQueued: 1000 }
    const model = new EventBus(options)
    fill(model)
    const [actual, expected] = [reopened(options).bus, model].map((bus) => {
      const { ringEvents, ringBytes } = bus.stats()
      const slow = bus.subscribe({ from: 'earliest', warnings: false })
      const first = slow.tryNext()?.id
      interrupt(bus)
      return [
        ringEvents,
        ringBytes,
        first,
        bus.stats().ringBytes,
        readAll(slow),
        readAll(bus.subscribe({ lastEventId: 0 })),
      ]
    })
    expect(actual).toEqual(expected)
  }
})

test('replays share the rows that they read, until a trim deletes them', async () => {
  const { bus, disk } = reopened()
  const all = readAll(bus.subscribe({ lastEventId: 0 }))
  disk.reads = 0
  for (let lastEventId = 0; lastEventId < 200; lastEventId += 3)
    expect(readAll(bus.subscribe({ lastEventId }))).toEqual(all.slice(lastEventId))
  expect(disk.reads).toBe(0)
  bus.trim(10)
  expect(readAll(bus.subscribe({ lastEventId: 0 }))).toEqual(['state_resync_required', ...all.slice(10)])
  expect((await readHistory(bus, { limit: 300 })).events.every(({ id }) => id > 10)).toBe(true)
})

test('a file that cannot be read is unavailable, and recovers without traffic', async () => {
  const { bus, disk, reports } = reopened()
  const outages = () => reports.map(({ type }) => type).filter((type) => type.startsWith('backend_'))
  disk.isBroken = true
  for (let n = 0; n < 3; n++) readAll(bus.subscribe({ lastEventId: 0 }))
  expect(bus.stats().backendAvailable).toBe(false)
  await vi.waitFor(() => expect(outages()).toEqual(['backend_unavailable']), 30_000)
  disk.isBroken = false
  await vi.waitFor(() => expect(outages()).toEqual(['backend_unavailable', 'backend_available']), 30_000)
  expect(bus.stats().backendAvailable).toBe(true)
})
