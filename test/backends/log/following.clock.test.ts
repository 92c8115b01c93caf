import { describe, expect, test, vi } from 'vitest'
import type { LogEntry, LogFollower } from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { complete, DONE, EPOCH, range, resync } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import {
  failAll,
  failure,
  follow,
  holdReply,
  open,
  outcomeOf,
  QuietServer,
  readAll,
  settle,
  TICK,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

/** A bus with a live subscriber that reads all the time. */
async function followed(...args: Parameters<typeof open>) {
  const opened = await open(...args)
  return { ...opened, frames: follow(opened.bus.subscribe()) }
}

describe('a notification', () => {
  test('of the next entries, or of earlier ones, costs no request', async () => {
    const { log, server, follower, frames } = await followed()
    const entries = server.write(3)
    for (const hint of [entries.slice(0, 2), entries, entries.slice(0, 1), entries.slice(2)]) {
      follower.onEntries(hint)
      await settle()
    }
    expect([frames, log.sync.mock.calls]).toEqual([[1, 2, 3], []])
  })

  test('that arrives while another is delivered costs no request', async () => {
    const { log, server, follower, frames } = await followed()
    for (let n = 0; n < 3; n++) follower.onEntries(server.write(1))
    await settle()
    expect([frames, log.sync.mock.calls]).toEqual([[1, 2, 3], []])
  })

  test.each<[string, Partial<LogEntry>]>([
    ['skips an ID', { id: 3 }],
    ['has another epoch', { epoch: 'other' }],
    ['is no event', { json: '{' }],
    ['has another key under the last ID', { id: 1 }],
  ])('that %s makes the bus read the log instead', async (_, wrong) => {
    const { log, server, follower, frames } = await followed({}, new QuietServer(1))
    const [entry] = server.write(2)
    follower.onEntries([{ ...(entry as LogEntry), ...wrong }])
    await settle()
    expect([frames, log.sync.mock.calls.length, log.read.mock.calls]).toEqual([[2, 3], 1, [[1, 3]]])
  })

  test('is not trusted between a disconnect and the next sync', async () => {
    const { server, follower, frames } = await followed()
    server.kill()
    follower.onEntries(server.write(1))
    await settle()
    expect(frames).toEqual([])
    server.up()
    await settle()
    expect(frames).toEqual([1])
  })

  test.each([
    [EPOCH, [1, 2]],
    ['next', [resync('epoch_reset', 0, 3, { epoch: 'next' })]],
  ])('during a sync covers trimmed entries only in the same epoch (%s)', async (epoch, expected) => {
    const { log, server, follower, frames } = await followed()
    const entries = server.write(2)
    server.replace(epoch, 2)
    server.trimTo(3)
    const reply = holdReply(log.sync)
    follower.onChange()
    await settle()
    follower.onEntries(entries)
    await reply()
    expect(frames).toEqual(expected)
  })

  test.each([
    [2000, []],
    [2001, [[2001, 2002]]],
  ])('is dropped for a read only if more than 2,000 entries wait (%i)', async (count, reads) => {
    const { bus, log, server, follower } = await open()
    const reply = holdReply(log.sync)
    follower.onChange()
    await settle()
    follower.onEntries(server.write(count))
    follower.onEntries(server.write(1))
    await reply()
    for (let n = 0; n < 10; n++) await settle()
    expect([bus.lastEventId, log.read.mock.calls]).toEqual([count + 1, reads])
  })
})

test.each<[string, (follower: LogFollower, server: QuietServer) => void]>([
  ['a change', (follower) => follower.onChange()],
  ['an entry that is no event', (follower, server) => follower.onEntries(server.write(1, { json: '{' }))],
  ['an entry after a hole', (follower, server) => follower.onEntries(server.write(2).slice(1))],
  [
    'too many entries',
    (follower, server) => {
      for (const count of [2001, 1]) follower.onEntries(server.write(count))
    },
  ],
])('a catchUp that waits for its sync outlasts the notification of %s', async (_, notify) => {
  const { bus, log, server, follower } = await open()
  // The sync that is in flight fails, so notifications are not handled before the next one.
  const reply = holdReply(log.sync)
  follower.onChange()
  await settle()
  const outcome = outcomeOf(bus.catchUp())
  notify(follower, server)
  await reply(failure('unknown'))
  for (let n = 0; n < 10; n++) await settle()
  expect([outcome, bus.lastEventId]).toStrictEqual([{ value: undefined }, server.data.lastId])
})

describe.each(['notifications', 'pages'])('a backlog in %s', (source) => {
  test.each([
    [1, 1],
    [20, 5],
    [1000, 64],
  ])('leaves subscribers with maxQueued %i a turn after every %i events', async (maxQueued, burst) => {
    const { bus, server, follower } = await open({ maxQueued }, new QuietServer(0, { pageSize: 1000 }))
    const entries = server.write(3 * burst)
    const heads: number[] = []
    const sample = () => heads.push(bus.lastEventId) < 3 && setImmediate(sample)
    setImmediate(sample)
    if (source === 'pages') follower.onChange()
    else follower.onEntries(entries)
    await settle()
    expect(heads).toEqual([burst, 2 * burst, 3 * burst])
  })
})

test('a backlog is delivered in a runtime without setImmediate', async () => {
  const { bus, server } = await open({ maxQueued: 4 })
  server.write(3)
  vi.stubGlobal('setImmediate', undefined)
  await bus.catchUp().finally(() => vi.unstubAllGlobals())
  expect(bus.lastEventId).toBe(3)
})

describe('sync', () => {
  test('is told the last event that was read, a new epoch name and the byte limit', async () => {
    const { bus, log, server } = await open({ maxRingBytes: 5000 }, new QuietServer(2))
    server.write(1)
    await bus.catchUp()
    await bus.catchUp()
    const name = expect.stringMatching(/^[\w-]{1,64}$/)
    expect(log.sync.mock.calls).toEqual([
      [{ epoch: EPOCH, lastId: 2, dedupKey: 'other.2.1' }, name, 5000],
      [{ epoch: EPOCH, lastId: 3, dedupKey: 'other.3.1' }, name, 5000],
    ])
  })

  test('is not told the key of an entry that the bus has not read', async () => {
    const { bus, log, server } = await open()
    server.write(2)
    log.read.mockRejectedValueOnce(failure('fatal'))
    await bus.catchUp().catch(() => {})
    await bus.catchUp()
    expect(log.sync.mock.lastCall?.[0]).toEqual({ epoch: EPOCH, lastId: 0, dedupKey: '' })
  })

  test('is shared by the callers that wait while another is in flight', async () => {
    const { bus, log, server } = await open()
    const reply = holdReply(log.sync)
    const first = outcomeOf(bus.catchUp())
    await settle()
    server.write(1)
    const later = [bus.catchUp(), bus.catchUp()].map((call) => outcomeOf(call.then(() => bus.lastEventId)))
    await reply()
    expect([first, ...later]).toStrictEqual([{ value: undefined }, { value: 1 }, { value: 1 }])
    expect([log.sync.mock.calls.length, vi.getTimerCount()]).toEqual([2, 0])
  })

  test('that fails is retried after 100 ms, doubling up to a second, and from 100 ms after a success', async () => {
    const { log, real, follower, reports } = await open()
    for (let round = 0; round < 2; round++) {
      const times = failAll(log.sync, failure('unknown'))
      follower.onChange()
      await passWithTurns(3500)
      expect(times).toEqual([0, 100, 300, 700, 1500, 2500, 3500])
      log.sync.mockImplementation(real.sync)
      await passWithTurns(1000)
    }
    expect(reports).toEqual([])
  })

  test.each(['another sync succeeds', 'the bus closes'])('is not retried once %s', async (event) => {
    const { bus, log, follower } = await open()
    log.sync.mockRejectedValueOnce(failure('unknown'))
    follower.onChange()
    await settle()
    // The retry, and the timers of the outage and the probes.
    expect(vi.getTimerCount()).toBe(3)
    await (event === 'the bus closes' ? bus.close() : bus.catchUp())
    expect(vi.getTimerCount()).toBe(0)
  })

  test('is neither sent nor scheduled during an outage', async () => {
    const { log, server, follower } = await open()
    server.kill()
    follower.onChange()
    await settle()
    await vi.advanceTimersByTimeAsync(30_000)
    // Only the timer of the outage.
    expect([log.sync.mock.calls, vi.getTimerCount()]).toEqual([[], 1])
  })

  test('that is refused for good is reported, and not retried', async () => {
    const { log, follower, reports } = await open()
    const error = failure('fatal')
    const times = failAll(log.sync, error)
    follower.onChange()
    await passWithTurns(5000)
    expect([times, reports]).toEqual([[0], [{ type: 'backend_unavailable', error }]])
  })
})

test.each(['sync', 'read'] as const)('a reply to %s from before a reconnect is discarded', async (method) => {
  const { log, server, follower, frames } = await followed()
  server.write(2)
  if (method === 'sync') server.trimTo(2)
  const reply = holdReply(log[method])
  follower.onChange()
  await settle()
  server.kill()
  server.replace(EPOCH)
  server.up()
  await reply()
  expect(frames).toEqual([])
  follower.onEntries(server.write(1))
  await settle()
  expect(frames).toEqual([1])
})

describe('a gap', () => {
  test.each([
    [2, [2, 3, 4]],
    [3, [resync('ring_evicted', 1, 3), 3, 4]],
    [5, [resync('ring_evicted', 1, 5)]],
  ])('is announced only if unread entries are trimmed (first ID: %i)', async (firstId, expected) => {
    const { bus, log, server, frames } = await followed({}, new QuietServer(1))
    server.write(3)
    server.trimTo(firstId)
    await bus.catchUp()
    await settle()
    expect([frames, bus.earliestAvailableId, log.sync.mock.calls.length]).toEqual([expected, firstId, 1])
  })

  test.each([
    [
      [1, 2],
      [resync('ring_evicted', 0, 3), 3],
    ],
    [[2], [1, resync('ring_evicted', 1, 3), 3]],
    [[3], [1, 2, resync('ring_evicted', 2, 4)]],
    [[1, 2, 3], [resync('ring_evicted', 0, 4)]],
  ])('is announced if entries %j vanish between sync and read', async (ids, expected) => {
    const { bus, log, server, frames, reports } = await followed()
    server.write(3)
    const reply = holdReply(log.sync)
    const caughtUp = bus.catchUp()
    await settle()
    server.data.entries = server.data.entries.filter(({ id }) => !ids.includes(id))
    await reply()
    await caughtUp
    expect(frames).toEqual(expected)
    expect(reports.map(({ type }) => type)).toEqual(['state_resync_required'])
  })

  test.each([0, 1, 3])(
    'is not announced if the log is replaced by %i events between sync and read',
    async (count) => {
      const { log, server, follower, frames, reports } = await followed()
      server.write(2)
      const reply = holdReply(log.sync)
      follower.onChange()
      await settle()
      server.replace('next', count)
      await reply()
      expect(frames).toEqual([resync('epoch_reset', 0, 1, { epoch: 'next' }), ...range(1, count)])
      expect(reports).toHaveLength(1)
    },
  )

  test('is not announced if a notification brings what a read has missed', async () => {
    const { log, server, follower, frames } = await followed()
    const entries = server.write(2)
    log.read.mockImplementationOnce(async () => {
      follower.onEntries(entries)
      return []
    })
    follower.onChange()
    await settle()
    expect(frames).toEqual([1, 2])
  })

  test.each<[string, Partial<LogEntry>, object]>([
    ['is no JSON', { json: '{' }, { reason: 'invalid_input' }],
    ['has another epoch', { epoch: 'other' }, { reason: 'invalid_input' }],
    ['has its own ID', { json: '{"type":"tick","id":7}' }, { reason: 'invalid_input', eventType: 'tick' }],
    ['has no type', { json: '{"v":1}' }, { reason: expect.any(String) }],
    [
      'has the type of a control frame',
      { json: '{"v":1,"type":"replay_complete"}' },
      { reason: 'reserved_type', eventType: 'replay_complete' },
    ],
  ])('replaces an entry that %s, which is reported', async (_, fields, rejection) => {
    const { bus, server, frames, reports } = await followed()
    server.write(1)
    server.write(1, fields)
    server.write(1)
    await bus.catchUp()
    await settle()
    expect([frames, bus.earliestAvailableId]).toEqual([[1, resync('ring_evicted', 1, 3), 3], 3])
    expect(reports).toEqual([
      { type: 'event_rejected', ...rejection },
      expect.objectContaining({ type: 'state_resync_required' }),
    ])
  })

  test('holds back the position of a subscriber until its frame is read', async () => {
    const { bus, server, reports } = await open()
    const subscription = bus.subscribe({ label: 'tab' })
    await bus.publish(TICK)
    for (const firstId of [4, 7]) {
      server.write(firstId - 1 - server.data.lastId)
      server.trimTo(firstId)
      await bus.catchUp()
    }
    const positions = [[subscription.position, subscription.lastDeliveredId]]
    while (subscription.tryNext()) positions.push([subscription.position, subscription.lastDeliveredId])
    expect(positions).toEqual([
      [0, 0],
      [1, 1],
      [3, 1],
      [6, 1],
    ])
    expect([bus.stats().resyncs, reports]).toMatchObject([2, [{ label: 'tab' }, { label: 'tab' }]])
  })

  test('counts as delivered for a subscriber that is evicted after its frame', async () => {
    const { bus, server } = await open()
    const subscription = bus.subscribe({ maxQueued: 1, warnings: false })
    await bus.publish(TICK)
    server.write(3)
    server.trimTo(4)
    await bus.catchUp()
    expect(await readAll(subscription)).toMatchObject([
      1,
      resync('ring_evicted', 1, 4),
      { type: 'client_evicted', droppedAfter: 3 },
      DONE,
    ])
  })

  test('of a new epoch moves the position of a subscriber back', async () => {
    const { bus, server } = await open()
    const subscription = bus.subscribe()
    for (let n = 0; n < 5; n++) await bus.publish(TICK)
    server.replace('next', 2)
    server.trimTo(3)
    await bus.catchUp()
    await readAll(subscription)
    expect([subscription.epoch, subscription.position]).toEqual(['next', 2])
  })

  test('is announced to a projection', async () => {
    const { bus, server } = await open()
    const count = createProjection(bus, { initial: 0, reduce: (n) => n + 1, load: () => null })
    await count.ready
    await bus.publish(TICK)
    server.replace('next')
    await bus.catchUp()
    await settle()
    expect([count.epoch, count.lastEventId]).toEqual(['next', 0])
  })
})

describe('a new epoch', () => {
  test('is read from the oldest event that the ring allows, inherited ones included', async () => {
    const { bus, server, frames } = await followed({ ringSize: 3 }, new QuietServer(9))
    Object.assign(server.data, { epoch: 'next', inheritedId: 9 })
    server.write(1)
    await bus.catchUp()
    await settle()
    expect(frames).toEqual([resync('epoch_reset', 9, 8, { epoch: 'next' }), 8, 9, 10])
    expect([bus.epoch, bus.inheritedId]).toEqual(['next', 9])
  })

  test.each([
    [1, true],
    [16, true],
    [17, false],
  ])('starts if a backup brings back one of the last 16 (%i ago: %s)', async (count, isNew) => {
    const { bus, server } = await open()
    for (const n of range(1, count)) {
      server.replace(`epoch-${n}`)
      await bus.catchUp()
    }
    server.replace(EPOCH, 1)
    await bus.catchUp()
    expect([bus.epoch !== EPOCH, bus.epoch, bus.lastEventId]).toEqual([isNew, server.data.epoch, 1])
  })

  test('does not start after a gap', async () => {
    const { bus, server } = await open()
    server.write(2)
    server.trimTo(2)
    await bus.catchUp()
    await bus.catchUp()
    expect(bus.epoch).toBe(EPOCH)
  })
})

describe('the first reader of an idle bus', () => {
  const PAUSED = { isPaused: true }

  test.each([
    ['that is paused', PAUSED, 1],
    ['without watch', { watch: undefined }, 1],
    ['with watch', {}, 0],
    ['without watch that is not paused', { watch: undefined, isPaused: false }, 0],
  ])('on a driver %s causes a sync only if notifications had stopped', async (_, driver, count) => {
    const { bus, log } = await open({}, new QuietServer(), driver)
    const subscriptions = [bus.subscribe()]
    await settle()
    subscriptions.push(bus.subscribe())
    for (const subscription of subscriptions) await subscription.return()
    await settle()
    expect(log.sync).toHaveBeenCalledTimes(count)
  })

  test.each([
    [100, [complete(0), 1, 2]],
    [101, [1, 2, complete(2, 2)]],
  ])('has the missed events in its replay if the last sync is over 100 ms old (%i)', async (ms, expected) => {
    await passWithTurns(1000)
    const { bus, server } = await open({}, new QuietServer(), PAUSED)
    server.write(2)
    await passWithTurns(ms)
    expect(await readAll(bus.subscribe({ lastEventId: 0 }))).toEqual(expected)
    server.write(1)
    expect(await readAll(bus.subscribe({ lastEventId: 2 }))).toEqual([complete(0), 3])
  })

  test('gets the missed events without a cursor', async () => {
    const { bus, server } = await open({}, new QuietServer(1), PAUSED)
    server.write(2)
    await passWithTurns(1000)
    expect(await readAll(bus.subscribe())).toEqual([2, 3])
  })

  test('is a stream whose snapshot of just { data } comes after the missed events', async () => {
    const { bus, server } = await open({}, new QuietServer(), PAUSED)
    server.write(2)
    await passWithTurns(1000)
    const calledAt: number[] = []
    const snapshot = () => ({ data: calledAt.push(bus.lastEventId) })
    const body = sseResponse(bus, new Request('http://localhost/'), { snapshot }).text()
    await passWithTurns(100)
    await bus.close()
    expect([calledAt, await body]).toEqual([[2], expect.stringContaining(':2\nevent: snapshot')])
  })

  test('is a projection that is ready with the missed events', async () => {
    const { bus, log, server } = await open({}, new QuietServer(), PAUSED)
    server.write(2)
    await passWithTurns(1000)
    const reply = holdReply(log.read)
    const count = createProjection(bus, { initial: 0, reduce: (n) => n + 1, load: () => null })
    const ready = outcomeOf(count.ready.then(() => count.value))
    await settle()
    await reply()
    expect(ready).toEqual({ value: 2 })
  })
})

describe('the safety check', () => {
  async function checked(checkIntervalMs: number) {
    const { bus, log } = await open({ checkIntervalMs })
    return { subscription: bus.subscribe(), checks: log.sync.mock.calls }
  }

  test.each([100, 1000, 1500, 3000])('comes every %i ms exactly', async (ms) => {
    const { checks } = await checked(ms)
    for (const count of [0, 1]) {
      await passWithTurns(ms - 1)
      expect(checks).toHaveLength(count)
      await passWithTurns(1)
      expect(checks).toHaveLength(count + 1)
    }
  })

  test('covers at most 10 buses in 100 ms', async () => {
    const buses = await Promise.all(range(1, 12).map(() => checked(100)))
    await passWithTurns(100)
    expect(buses.map(({ checks }) => checks.length)).toEqual([...Array(10).fill(1), 0, 0])
  })

  test('of several buses uses one timer, which goes with the last reader and comes back with the next', async () => {
    const [first, second] = [await checked(500), await checked(500)]
    expect(vi.getTimerCount()).toBe(1)
    await first.subscription.return()
    const third = await checked(500)
    expect(vi.getTimerCount()).toBe(1)
    await passWithTurns(500)
    expect([first, second, third].map(({ checks }) => checks.length)).toEqual([0, 1, 1])
    await second.subscription.return()
    await third.subscription.return()
    expect(vi.getTimerCount()).toBe(0)
    const fourth = await checked(500)
    await passWithTurns(500)
    expect(fourth.checks).toHaveLength(1)
  })

  test('has no timer if it is disabled', async () => {
    await checked(Infinity)
    expect(vi.getTimerCount()).toBe(0)
  })
})

describe('an ended log', () => {
  function ended(count: number) {
    const server = new QuietServer(count)
    server.data.ended = true
    return server
  }

  test('ends its subscribers only after the last event', async () => {
    const { bus, log, server, follower, frames } = await followed()
    server.write(2)
    server.data.ended = true
    const reply = holdReply(log.read)
    follower.onChange()
    await settle()
    expect(bus.ended).toBe(false)
    await reply()
    expect([bus.ended, frames]).toEqual([true, [1, 2, DONE]])
  })

  test('has its last 32 events in memory when it is opened, and asks once whether they were trimmed', async () => {
    const { bus, log } = await open({}, ended(40))
    expect(bus.ended).toBe(true)
    expect(await readAll(bus.subscribe({ lastEventId: 7 }))).toEqual([
      ...range(8, 40),
      complete(33, 40),
      DONE,
    ])
    expect([log.read.mock.calls, log.setIdle.mock.calls]).toEqual([[[7, 8]], []])
    expect(log.sync).toHaveBeenCalledOnce()
  })

  test('needs no request for a replay that has no event to serve', async () => {
    const { bus, log } = await open({}, ended(40))
    const frame = bus.subscribe({ lastEventId: 30, filter: () => false }).tryNext()
    expect(frame).toMatchObject({ type: 'replay_complete', data: { replayedCount: 0 } })
    expect([log.read.mock.calls, log.sync.mock.calls]).toEqual([[], []])
  })

  test('is not read beyond the ring when it is opened', async () => {
    const server = ended(40)
    const read = vi.fn(server.log().read)
    await open({ ringSize: 5 }, server, { read })
    expect(read.mock.calls).toEqual([[35, 40]])
  })

  test('can be opened with trimmed and foreign entries', async () => {
    const server = ended(2)
    server.write(1, { json: '{' })
    server.write(1)
    server.trimTo(2)
    expect((await open({}, server)).bus.lastEventId).toBe(4)
  })

  test.each([{ lastEventId: 3 }, { lastEventId: 1, epoch: 'next' }])(
    'is asked about the cursor %j, which may belong to its successor',
    async (cursor) => {
      const { bus, log } = await open({}, ended(2))
      await readAll(bus.subscribe(cursor))
      expect(log.sync).toHaveBeenCalledOnce()
    },
  )
})
