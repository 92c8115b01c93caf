import { getEventListeners } from 'node:events'
import { describe, expect, test, vi } from 'vitest'
import type { LogBusOptions, SharedLog } from '../../../src/backends/log/index.ts'
import { BusRegistry, type SubscribeOptions, type Subscription } from '../../../src/index.ts'
import { complete, DONE, EPOCH, range, resync } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import {
  failAll,
  failure,
  follow,
  holdReply,
  never,
  open,
  outcomeOf,
  QuietServer,
  readAll,
  settle,
  TICK,
  TICK_JSON,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

/** A bus that has none of the log's events in memory, and reads three at a time. */
const openAfter = (count: number, options?: LogBusOptions) =>
  open(options, new QuietServer(count, { pageSize: 3 }))

/** What a bus reads while it checks a cursor may come before or after `replay_complete`. */
async function readAcrossComplete(subscription: Subscription) {
  const frames = await readAll(subscription)
  const rest = frames.filter((frame) => typeof frame !== 'object' || frame.type !== 'replay_complete')
  expect(frames).toHaveLength(rest.length + 1)
  return rest
}

describe('a replay', () => {
  test('reads a page when its reader needs it, and takes the newest events from memory', async () => {
    const { bus, log } = await openAfter(7)
    await bus.publish(TICK)
    const subscription = bus.subscribe({ lastEventId: 1 })
    await settle()
    expect([subscription.position, log.read.mock.calls]).toEqual([1, []])
    for (const id of [2, 3, 4]) expect((await subscription.next()).value?.id).toBe(id)
    await settle()
    expect([subscription.position, log.read.mock.calls]).toEqual([4, [[1, 7]]])
    expect(await readAll(subscription)).toEqual([5, 6, 7, 8, complete(7, 8)])
    expect(log.read.mock.calls).toEqual([
      [1, 7],
      [4, 7],
    ])
  })

  test('finds the last 1,024 events in memory', async () => {
    const { bus, log } = await open({ ringSize: 2000 })
    await Promise.all(range(1, 1025).map(() => bus.publish(TICK)))
    expect(await readAll(bus.subscribe({ lastEventId: 0 }))).toHaveLength(1026)
    expect(log.read.mock.calls).toEqual([[0, 1]])
  })

  test('counts only the events that pass its filter', async () => {
    const { bus } = await openAfter(7)
    const subscription = bus.subscribe({ lastEventId: 0, filter: ({ id }) => id === 2 || id === 5 })
    expect([await readAll(subscription), subscription.position]).toEqual([[2, 5, complete(2, 5)], 7])
  })

  test('begins while the bus still reads its backlog', async () => {
    const { bus, log, server } = await open()
    await bus.publish(TICK)
    server.write(2)
    const reply = holdReply(log.read)
    const frames = await readAll(bus.subscribe({ lastEventId: 0 }))
    expect(frames).toEqual([1, complete(1, 1)])
    await reply()
    expect(frames.slice(2)).toEqual([2, 3])
  })

  test('keeps the live events that arrive before its cursor is checked', async () => {
    const { bus, log, server, follower } = await openAfter(2)
    const reply = holdReply(log.sync)
    const frames = await readAll(bus.subscribe({ lastEventId: 1 }))
    follower.onEntries(server.write(1))
    await reply()
    expect(frames).toEqual([2, complete(1, 2), 3])
  })

  test.each<SubscribeOptions>([{ lastEventId: 0 }, { from: 'earliest' }])(
    'from %j is empty on an empty log, whatever arrives before its cursor is checked',
    async (options) => {
      const { bus, log, server, follower } = await open()
      const reply = holdReply(log.sync)
      const frames = await readAll(bus.subscribe(options))
      follower.onEntries(server.write(1))
      await reply()
      expect(frames).toEqual([complete(0), 1])
    },
  )

  test('serves overlapping reads from one page', async () => {
    const { bus, log } = await openAfter(3)
    const subscription = bus.subscribe({ lastEventId: 0 })
    const results = await Promise.all(range(1, 3).map(() => subscription.next()))
    expect([results.map(({ value }) => value?.id), log.read.mock.calls]).toEqual([[1, 2, 3], [[0, 3]]])
  })

  test('retries a page after 100 ms, doubling up to a second, beyond timeoutMs', async () => {
    const { bus, log, real } = await openAfter(1, { timeoutMs: 200 })
    const times = failAll(log.read, failure('unknown'))
    const frames = follow(bus.subscribe({ lastEventId: 0 }))
    await passWithTurns(3500)
    expect([times, frames]).toEqual([[0, 100, 300, 700, 1500, 2500, 3500], []])
    log.read.mockImplementation(real.read)
    await passWithTurns(1000)
    expect(frames).toEqual([1, complete(1, 1)])
  })

  test('retries a page without a delay when the connection is back', async () => {
    const { bus, log, server } = await openAfter(1)
    const reply = holdReply(log.read)
    const frames = await readAll(bus.subscribe({ lastEventId: 0 }))
    server.kill()
    await reply(failure('unknown'))
    expect(log.read).toHaveBeenCalledOnce()
    server.up()
    await settle()
    expect(frames).toEqual([1, complete(1, 1)])
  })

  test.each(['sync', 'read'] as const)(
    'throws a fatal error of %s, and ends without live events',
    async (method) => {
      const { bus, log, reports } = await openAfter(2)
      const error = failure('fatal')
      log[method].mockRejectedValueOnce(error)
      const subscription = bus.subscribe({ lastEventId: method === 'sync' ? 9 : 0 })
      const read = outcomeOf(subscription.next())
      await settle()
      expect([read, bus.subscriberCount]).toEqual([{ error }, 0])
      await bus.publish(TICK)
      expect(await readAll(subscription)).toEqual([DONE])
      expect(reports.map(({ type }) => type)).not.toContain('state_resync_required')
    },
  )

  test.each([
    ['no array', null, 'read must return an array'],
    ['no entry', [null], 'id from read must be a non-negative integer, got undefined'],
    ['an ID as text', [{ id: '2' }], 'id from read must be a non-negative integer, got string'],
    ['a fraction', [{ id: 2.5 }], 'id from read must be a non-negative integer, got 2.5'],
    ['the cursor', [{ id: 1 }], 'read(1, 3) returned ID 1 after 1'],
    ['an ID twice', [{ id: 2 }, { id: 2 }], 'read(1, 3) returned ID 2 after 2'],
    ['an ID beyond the range', [{ id: 4 }], 'read(1, 3) returned ID 4 after 1'],
  ])('refuses a page with %s', async (_, page, message) => {
    const { bus, log } = await openAfter(3)
    log.read.mockResolvedValueOnce(page as never)
    const error = { name: 'TypeError', code: 'invalid_log', message }
    expect(await readAll(bus.subscribe({ lastEventId: 1 }))).toMatchObject([{ error }])
  })
})

describe('a cursor', () => {
  test('ahead of the bus waits for it, and gets only later events', async () => {
    const { bus, log, server } = await openAfter(1)
    server.write(4)
    const reply = holdReply(log.read)
    const subscription = bus.subscribe({ lastEventId: 3 })
    const frames = await readAll(subscription)
    expect([frames, subscription.position]).toEqual([[complete(0)], 3])
    await reply()
    expect(frames).toEqual([complete(0), 4, 5])
  })

  test('ahead of the log gets a resync, the whole log and live events', async () => {
    const { bus, reports } = await openAfter(2)
    const frames = await readAll(bus.subscribe({ lastEventId: 3, label: 'tab' }))
    await bus.publish(TICK)
    await settle()
    expect(frames).toEqual([resync('epoch_reset', 3, 1), 1, 2, complete(2, 2), 3])
    expect(reports).toMatchObject([{ type: 'state_resync_required', label: 'tab' }])
  })

  test('of an epoch that the bus has not seen yet needs no resync', async () => {
    const { bus, server, reports } = await openAfter(5)
    server.replace('next', 3)
    expect(await readAcrossComplete(bus.subscribe({ lastEventId: 1, epoch: 'next' }))).toEqual([2, 3])
    expect(reports).toEqual([])
  })

  test('of a log that turns out to be replaced gets one resync', async () => {
    const { bus, server } = await openAfter(5)
    server.replace('next', 2)
    expect(await readAcrossComplete(bus.subscribe({ lastEventId: 4 }))).toEqual([
      resync('epoch_reset', 4, 1, { epoch: 'next', detail: 'epoch_mismatch' }),
      1,
      2,
    ])
  })

  test('with live events in its queue gets those, but no replay of a replaced log', async () => {
    const { bus, log, server, follower } = await openAfter(1)
    await bus.publish(TICK)
    const reply = holdReply(log.sync)
    follower.onChange()
    await settle()
    const subscription = bus.subscribe({ lastEventId: 0 })
    follower.onEntries(server.write(1))
    server.replace('next', 1)
    await reply()
    expect(await readAll(subscription)).toEqual([
      resync('ring_evicted', 0, 3),
      complete(0),
      3,
      resync('epoch_reset', 3, 1, { epoch: 'next' }),
      1,
    ])
  })

  test('that was checked hears of a later gap after its replay', async () => {
    const { bus, server } = await openAfter(1)
    const frames = await readAll(bus.subscribe({ lastEventId: 0 }))
    server.write(2)
    server.trimTo(3)
    await bus.catchUp()
    await settle()
    expect(frames).toEqual([1, complete(1, 1), resync('ring_evicted', 1, 3), 3])
  })

  test('at the head misses nothing, even if the backlog exceeds the ring', async () => {
    const { bus, server } = await openAfter(1, { ringSize: 2 })
    server.write(4)
    expect(await readAll(bus.subscribe({ lastEventId: 1 }))).toEqual([complete(0), 2, 3, 4, 5])
  })
})

describe('from: { last }', () => {
  test('counts back from the last event that the bus knew', async () => {
    const { bus, server } = await openAfter(5)
    server.write(1)
    expect(await readAll(bus.subscribe({ from: { last: 2 } }))).toEqual([4, 5, complete(2, 5), 6])
  })

  test('starts at the oldest event that the log still has, without a resync', async () => {
    const { bus, server } = await openAfter(5)
    server.trimTo(4)
    const subscription = bus.subscribe({ from: { last: 4 } })
    await settle()
    expect([subscription.lastDeliveredId, subscription.position]).toEqual([3, 3])
    expect(await readAll(subscription)).toEqual([4, 5, complete(2, 5)])
  })

  test.each([0, 1])('gets all of a log that turns out to be replaced (last: %i)', async (last) => {
    const { bus, server } = await openAfter(5)
    server.replace('next', 2)
    expect(await readAcrossComplete(bus.subscribe({ from: { last } }))).toEqual([1, 2])
  })
})

describe('a gap in a replay', () => {
  test.each([
    [[1], [resync('ring_evicted', 0, 2), 2, 3, 4, 5, complete(4, 5)]],
    [[2], [1, resync('ring_evicted', 1, 3), 3, 4, 5, complete(4, 5)]],
    [
      [4, 5],
      [1, 2, 3, resync('ring_evicted', 3, 6), complete(3, 3)],
    ],
  ])('is announced where entries %j have vanished since it began', async (ids, expected) => {
    const { bus, server, reports } = await openAfter(5)
    const subscription = bus.subscribe({ lastEventId: 0, label: 'tab' })
    await settle()
    server.data.entries = server.data.entries.filter(({ id }) => !ids.includes(id))
    expect(await readAll(subscription)).toEqual(expected)
    expect(reports).toMatchObject([{ type: 'state_resync_required', label: 'tab' }])
  })

  test('is announced once for several pages of foreign entries', async () => {
    const server = new QuietServer(0, { pageSize: 2 })
    server.write(5, { json: 'foreign' })
    server.write(1)
    const { bus } = await open({}, server)
    expect(await readAll(bus.subscribe({ lastEventId: 0 }))).toEqual([
      resync('ring_evicted', 0, 6),
      6,
      complete(1, 6),
    ])
  })

  test('hides the events of a log that has replaced its own', async () => {
    const { bus, server } = await openAfter(2)
    const subscription = bus.subscribe({ lastEventId: 0 })
    await settle()
    server.replace('next', 2)
    expect(await readAll(subscription)).toEqual([resync('ring_evicted', 0, 3), complete(0)])
  })
})

test('a read-only bus serves all that is stored, unless it has a ringSize', async () => {
  const server = new QuietServer(9000)
  const { inspect } = server.log()
  const earliestIdWith = async (options?: LogBusOptions) =>
    (await open({ readOnly: true, ...options }, server, { inspect })).bus.earliestAvailableId
  expect([await earliestIdWith(), await earliestIdWith({ ringSize: 10 })]).toEqual([1, 8991])
})

describe('the limits of the ring', () => {
  const BYTES = `"id":1,${TICK_JSON}`.length
  const LAST_TWO = [resync('ring_evicted', 0, 4), 4, 5, complete(2, 5)]

  test.each([{ ringSize: 2 }, { maxRingBytes: 2 * BYTES }])(
    '%j apply to a log that keeps more',
    async (options) => {
      const { bus } = await openAfter(5, options)
      expect(bus.stats()).toMatchObject({
        earliestAvailableId: 4,
        lastEventId: 5,
        ringEvents: 2,
        ringBytes: 0,
      })
      expect(await readAll(bus.subscribe({ lastEventId: 0 }))).toEqual(LAST_TWO)
    },
  )

  test('in bytes do not keep unread events from live subscribers', async () => {
    const { bus, log, server } = await openAfter(1, { maxRingBytes: 2 * BYTES })
    const frames = follow(bus.subscribe())
    server.write(4)
    const reply = holdReply(log.read)
    void bus.catchUp()
    await settle()
    expect(bus.stats()).toMatchObject({ earliestAvailableId: 2, ringEvents: 0 })
    await reply()
    expect(frames).toEqual([2, 3, 4, 5])
    expect(bus.stats()).toMatchObject({ earliestAvailableId: 4, ringBytes: 2 * BYTES })
  })

  test('in bytes apply to the events that the bus has measured, if the driver ignores them', async () => {
    const server = new QuietServer(2)
    const sync: SharedLog['sync'] = async (...args) => ({
      ...(await server.log().sync(...args)),
      firstIdWithinBytes: undefined,
    })
    const { bus, follower } = await open({ maxRingBytes: 2 * BYTES }, server, { sync })
    follower.onEntries(server.write(2))
    await settle()
    expect(bus.earliestAvailableId).toBe(1)
    follower.onEntries(server.write(1))
    expect(await readAll(bus.subscribe({ lastEventId: 0 }))).toEqual(LAST_TWO)
  })

  test('of a registry apply to the events after a gap', async () => {
    const { bus, server } = await open()
    new BusRegistry({ maxTotalBytes: 1, create: () => bus }).get('room')
    const { bus: unlimited } = await open({}, server)
    new BusRegistry({ maxTotalBytes: 1e6, create: () => unlimited }).get('room')
    server.write(3)
    server.trimTo(2)
    await Promise.all([bus.catchUp(), unlimited.catchUp()])
    expect(bus.stats()).toMatchObject({ ringBytes: 0, earliestAvailableId: 2 })
    expect(unlimited.stats()).toMatchObject({ ringBytes: 2 * BYTES, earliestAvailableId: 2 })
  })

  test('cost no measuring if none is in bytes', async () => {
    const { bus } = await open()
    await bus.publish(TICK)
    expect(bus.stats().ringBytes).toBe(0)
  })
})

describe('a subscriber that falls behind its queue', () => {
  const SLOW: SubscribeOptions = { maxQueued: 1, onEvicted: 'resume', warnings: false, label: 'tab' }

  test('goes on from the log, and hears once of what the ring has dropped', async () => {
    const { bus, server, reports } = await open({ ringSize: 2 })
    const subscription = bus.subscribe(SLOW)
    server.write(5)
    await bus.catchUp()
    const frames = await readAll(subscription)
    await bus.publish(TICK)
    await settle()
    expect(frames).toEqual([1, resync('ring_evicted', 1, 4), 4, 5, 6])
    expect(reports).toMatchObject([{ type: 'state_resync_required', label: 'tab' }])
  })

  test.each([
    [3, [1, 2, 3]],
    [4, [1, expect.objectContaining({ type: 'client_evicted', droppedAfter: 1 }), DONE]],
  ])('and must not see a gap is evicted only at one (%i events)', async (count, expected) => {
    const { bus, server } = await open({ ringSize: 2 })
    const subscription = bus.subscribe({ ...SLOW, onEvicted: 'end-at-gap' })
    server.write(count)
    await bus.catchUp()
    expect(await readAll(subscription)).toEqual(expected)
  })

  test.each(['before', 'after'])('hears once of an epoch that began %s that', async (when) => {
    const { bus, server } = await open()
    const subscription = bus.subscribe(SLOW)
    if (when === 'after') server.write(2)
    await bus.catchUp()
    server.replace('next', 3)
    await bus.catchUp()
    const frames = await readAll(subscription)
    server.write(5)
    await bus.catchUp()
    await settle()
    const reset = expect.objectContaining({ reason: 'epoch_reset', earliestAvailableId: 1, epoch: 'next' })
    expect(frames).toEqual([...(when === 'after' ? [1] : []), reset, ...range(1, 8)])
  })
})

describe('a replay that is left', () => {
  test.each(['sync', 'read'] as const)('while %s is in flight announces nothing', async (method) => {
    const { bus, log, server, reports } = await openAfter(3)
    const reply = holdReply(log[method])
    if (method === 'sync') server.trimTo(3)
    else server.data.entries.splice(1, 1)
    const subscription = bus.subscribe({ lastEventId: 1 })
    const frames = await readAll(subscription)
    await subscription.return()
    await reply()
    expect([frames, reports]).toEqual([[DONE], []])
  })

  test.each(['before', 'after'])('%s its read fails is not retried', async (when) => {
    const { bus, log } = await openAfter(3)
    const reply = holdReply(log.read)
    const subscription = bus.subscribe({ lastEventId: 0 })
    await readAll(subscription)
    if (when === 'after') await reply(failure('unknown'))
    await subscription.return()
    if (when === 'before') {
      await reply(failure('unknown'))
      expect(vi.getTimerCount()).toBe(0)
    }
    await passWithTurns(5000)
    expect(log.read).toHaveBeenCalledOnce()
  })

  test('by its filter does not hand out that event', async () => {
    const { bus } = await openAfter(3)
    const controller = new AbortController()
    const filter = ({ id }: { id: number }) => {
      if (id === 2) controller.abort()
      return true
    }
    const subscription = bus.subscribe({ lastEventId: 0, filter, signal: controller.signal })
    expect([await readAll(subscription), subscription.position]).toEqual([[1, DONE], 1])
  })

  test.each(['its reader', 'its filter'])(
    'by an abort of %s stops waiting, also on an ended bus',
    async (who) => {
      const { bus, log } = await openAfter(6)
      await bus.end()
      const controller = new AbortController()
      const filter = ({ id }: { id: number }) => {
        if (id < 3) return true
        log.read.mockImplementation(never)
        if (who === 'its filter') controller.abort()
        return false
      }
      const frames = await readAll(bus.subscribe({ lastEventId: 0, filter, signal: controller.signal }))
      if (who === 'its reader') controller.abort()
      await settle()
      expect(frames).toEqual([1, 2, DONE])
    },
  )

  test('leaves no listener on its signal', async () => {
    const { bus } = await openAfter(7)
    const { signal } = new AbortController()
    const subscription = bus.subscribe({ lastEventId: 0, signal })
    await readAll(subscription)
    await subscription.return()
    expect(getEventListeners(signal, 'abort')).toEqual([])
  })

  test('before it starts costs no request', async () => {
    const { bus, log } = await openAfter(3)
    expect(await readAll(bus.subscribe({ lastEventId: 0, signal: AbortSignal.abort() }))).toEqual([DONE])
    expect(log.sync).not.toHaveBeenCalled()
  })
})

describe('a replay on a bus that closes', () => {
  test.each(['unknown', 'fatal'] as const)(
    'reports a page that fails (%s) as a gap, and delivers the rest',
    async (kind) => {
      const { bus, log } = await openAfter(2)
      await bus.publish(TICK)
      const reply = holdReply(log.read)
      const frames = await readAll(bus.subscribe({ lastEventId: 0 }))
      await bus.close()
      await reply(failure(kind))
      expect(frames).toEqual([resync('ring_evicted', 0, 3), 3, complete(1, 3), DONE])
    },
  )

  test.each<[SubscribeOptions, unknown[]]>([
    [{ lastEventId: 0 }, [resync('ring_evicted', 0, 3), 3, complete(1, 3)]],
    [{ lastEventId: 3 }, [complete(0)]],
    [{ lastEventId: 4 }, []],
    [{ from: 'earliest' }, [3, complete(1, 3)]],
    [
      { lastEventId: 4, epoch: 'other' },
      [resync('epoch_reset', 4, 3, { epoch: EPOCH, detail: 'epoch_mismatch' }), 3, complete(1, 3)],
    ],
  ])('during an outage answers %j from memory, as far as that can be known', async (options, expected) => {
    const { bus, server } = await openAfter(2)
    await bus.publish(TICK)
    server.kill()
    const frames = await readAll(bus.subscribe(options))
    expect(frames).toEqual([])
    await bus.close()
    await settle()
    expect(frames).toEqual([...expected, DONE])
  })
})
