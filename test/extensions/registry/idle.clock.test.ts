import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { BusRegistry, EventBus, readHistory } from '../../../src/index.ts'
import { collect } from '../../support/garbage.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { until } from '../../support/until.ts'
import { testHeldBuses } from './held-buses.ts'

describe.each(['synchronous', 'async'])('a held SQLite bus, whose create is %s', (kind) => {
  testHeldBuses(() => {
    const file = TestFile.forTest()
    return (key) => (kind === 'async' ? Promise.resolve(file.open({}, key)) : file.open({}, key))
  })
})

describe('a held bus on a shared log', () => {
  testHeldBuses(() => {
    const server = new MemoryServer()
    return (name) => createLogBus((name === 'job' ? server : new MemoryServer()).log())
  })
})

function fakeTimers(): void {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
}

describe('a held bus whose room takes time to reopen', () => {
  async function idleJob({ hasEnded = false } = {}) {
    fakeTimers()
    const file = TestFile.forTest()
    const create = vi.fn(async (key: string) => file.open({}, key))
    const onDiagnostic = vi.fn()
    const rooms = new BusRegistry({ create, idleMs: 100, onDiagnostic })
    onTestFinished(() => rooms.close())
    const held = await rooms.get('job')
    if (hasEnded) held.end()
    await vi.advanceTimersByTimeAsync(200)
    create.mockClear()
    async function stored() {
      await vi.advanceTimersByTimeAsync(0)
      return (await readHistory(await rooms.get('job'))).events
    }
    return { create, rooms, held, stored, onDiagnostic }
  }

  test('lets no write overtake those that wait, and returns each event', async () => {
    const { rooms, held, stored } = await idleJob()
    const first = held.publish({ type: 'first' })
    void rooms.get('job').then(() => held.publish({ type: 'third' }))
    held.publish({ type: 'second' })
    expect((await stored()).map(({ type }) => type)).toEqual(['first', 'second', 'third'])
    expect([await first, await held.publish({ type: 'fourth' })]).toMatchObject([{ id: 1 }, { id: 4 }])
  })

  test('stores the data and the key as they were at the call', async () => {
    const { held, stored } = await idleJob()
    const step = { done: 0, at: new Date(0) }
    const options = { idempotencyKey: '' }
    for (const done of [1, 2]) {
      step.done = done
      options.idempotencyKey = `step ${done}`
      held.publish({ type: 'progress', data: { steps: [step] } }, options)
    }
    const at = step.at.toJSON()
    expect(JSON.parse(JSON.stringify(await stored()))).toMatchObject(
      [1, 2].map((done) => ({ data: { steps: [{ done, at }] } })),
    )
  })

  test('reports data with a cycle as any bus does, and stores the next event', async () => {
    const { rooms, held, stored, onDiagnostic } = await idleJob()
    const input = { type: 'cycle', data: [] as unknown[] }
    input.data.push(input.data)
    held.publish(input)
    held.publish({ type: 'result' })
    expect(await stored()).toMatchObject([{ type: 'result' }])
    ;(await rooms.get('job')).publish(input)
    const [late, direct] = onDiagnostic.mock.calls.map(([{ type, reason }]) => [type, reason])
    expect(late).toEqual(direct)
    expect(onDiagnostic).toHaveBeenCalledTimes(2)
  })

  test('reports an event that is lost because the room fails to open, and leaves no rejection unhandled', async () => {
    const { create, held, stored, onDiagnostic } = await idleJob()
    create.mockRejectedValueOnce(new Error('down'))
    held.publish({ type: 'lost' })
    expect(await stored()).toEqual([])
    expect(onDiagnostic.mock.calls).toMatchObject([[{ reason: 'not_stored' }, 'job']])
    expect(await held.publish({ type: 'result' })).toMatchObject({ id: 1 })
  })

  test('warns once of forwarded writes, and still warns of a dropped one', async () => {
    const { rooms, held } = await idleJob()
    using print = vi.spyOn(console, 'error').mockImplementation(() => {})
    for (const type of ['first', 'second', 'dropped']) {
      await vi.advanceTimersByTimeAsync(120_000)
      if (type === 'dropped') await rooms.close()
      held.publish({ type })
    }
    expect(print.mock.calls).toEqual([
      [expect.stringContaining('forwarded')],
      [expect.stringContaining('dropped')],
    ])
  })

  test('does not reopen a room that has ended', async () => {
    const { create, held } = await idleJob({ hasEnded: true })
    held.publish({ type: 'late' })
    expect(create).not.toHaveBeenCalled()
  })
})

describe('a released bus', () => {
  const IDLE_MS = 1000
  const idle = () => vi.advanceTimersByTimeAsync(IDLE_MS)

  test('counts in the stats for as long as it is held, and leaves nothing behind', async () => {
    fakeTimers()
    const rooms = new BusRegistry({ idleMs: IDLE_MS, create: () => new EventBus({ maxRingBytes: 1000 }) })
    const held = rooms.get('held')
    for (const name of ['held', 'dropped']) rooms.get(name).publish({ type: 'done' })
    expect(vi.getTimerCount()).toBe(1)
    await idle()
    await collect()
    await until(() => rooms.stats().ringEvents === 1)
    expect(rooms.stats()).toMatchObject({ buses: 0, ringBytes: held.stats().ringBytes })
  })

  test.each(['deleted', 'collected'])(
    'stays the bus of its name after an earlier one was %s',
    async (fate) => {
      fakeTimers()
      const rooms = new BusRegistry({ idleMs: IDLE_MS })
      const earlier = new WeakRef(rooms.get('room'))
      vi.advanceTimersByTime(IDLE_MS)
      if (fate === 'deleted') rooms.delete('room')
      // A finalizer runs some time after the references to its target are cleared.
      const deref = vi.spyOn(WeakRef.prototype, 'deref').mockReturnValue(undefined)
      const held = rooms.get('room')
      deref.mockRestore()
      vi.advanceTimersByTime(IDLE_MS)
      await collect()
      expect(earlier.deref()).toBeUndefined()
      expect(rooms.get('room')).toBe(held)
    },
  )

  test('stays the bus of its name when an earlier attempt to create one fails', async () => {
    fakeTimers()
    let fail = (_error: Error) => {}
    const create = vi.fn(async () => new EventBus())
    create.mockReturnValueOnce(new Promise((_, reject) => (fail = reject)))
    const rooms = new BusRegistry({ idleMs: IDLE_MS, create })
    void rooms.get('room')
    rooms.delete('room')
    const held = await rooms.get('room')
    await idle()
    fail(new Error('down'))
    await idle()
    expect(await rooms.get('room')).toBe(held)
  })
})

// A `deref()` during incremental marking keeps its target alive, which a forced collection does not show.
test('sweeps, deadlines and stats do not touch released buses', () => {
  vi.useFakeTimers()
  const deref = vi.spyOn(WeakRef.prototype, 'deref')
  onTestFinished(() => {
    deref.mockRestore()
    vi.useRealTimers()
  })
  const create = () => new EventBus({ maxAgeMs: 3_600_000 })
  const rooms = new BusRegistry({ create, idleMs: 1000, maxTotalBytes: 2 ** 20 })
  const held = Array.from({ length: 100 }, (_, n) => {
    const bus = rooms.get(`${n}`)
    bus.publish({ type: 'done' })
    vi.advanceTimersByTime(1000)
    return bus
  })
  held[0]?.trim()
  expect(rooms.stats()).toMatchObject({ buses: 0, ringEvents: 99 })
  expect(deref).not.toHaveBeenCalled()
})

describe('the idle time', () => {
  function roomsOf(create: () => EventBus) {
    fakeTimers()
    const rooms = new BusRegistry({ create, idleMs: 1000 })
    onTestFinished(() => rooms.close())
    return rooms
  }

  test.each([0, 1, 2])('runs only without subscribers, if create has added %d', (count) => {
    const bus = new EventBus()
    for (let n = 0; n < count; n++) bus.subscribe()
    const rooms = roomsOf(() => bus)
    rooms.get('room')
    vi.advanceTimersByTime(5000)
    expect(rooms.size).toBe(count === 0 ? 0 : 1)
  })

  test('does not begin anew when a subscription returns once more', () => {
    const rooms = roomsOf(() => new EventBus())
    const subscription = rooms.get('room').subscribe()
    for (let n = 0; n < 3; n++) {
      void subscription.return()
      vi.advanceTimersByTime(500)
      expect(rooms.size).toBe(n === 0 ? 1 : 0)
    }
  })
})

test('a held bus that has reported something still forwards its writes after the idle time', async () => {
  fakeTimers()
  const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => printed.mockRestore())
  const file = TestFile.forTest()
  const onDiagnostic = vi.fn()
  const rooms = new BusRegistry({ create: (key) => file.open({}, key), idleMs: 100, onDiagnostic })
  onTestFinished(() => rooms.close())
  const held = rooms.get('job')
  held.publish({ type: '' })
  vi.advanceTimersByTime(1000)
  expect([onDiagnostic.mock.calls.length, held.closed]).toEqual([1, true])
  expect(await held.publish({ type: 'late' })).toMatchObject({ id: 1 })
})
