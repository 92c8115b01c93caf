import { describe, expect, test, vi } from 'vitest'
import type { LogBatch, LogBus, LogEntry } from '../../../src/backends/log/index.ts'
import { EPOCH, range, resync } from '../../support/bus/frames.ts'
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
  settle,
  TICK,
  turn,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

type Driver = Awaited<ReturnType<typeof open>>['log']

const start = (bus: LogBus, data?: unknown) => outcomeOf(bus.publish({ type: 'tick', data }))
const startMany = (bus: LogBus, count: number) => range(1, count).map((n) => start(bus, n))
const batchesOf = (log: Driver) => log.append.mock.calls.map(([batch]) => batch)
const sentData = (log: Driver) =>
  batchesOf(log).map(({ events }) => events.map((json) => JSON.parse(json).data))
const stored = (id: number) => ({ value: expect.objectContaining({ id }) })
const UNCONFIRMED = { error: expect.objectContaining({ code: 'backend_unavailable' }) }

describe('a batch', () => {
  test('carries the position and the limits of its bus, and a key of its own', async () => {
    const { bus, log } = await open({ ringSize: 10, maxRingBytes: 5000 }, new QuietServer(3))
    await bus.publish(TICK)
    await bus.publish(TICK)
    const [first, second] = batchesOf(log)
    expect(first).toEqual({
      epoch: EPOCH,
      dedupKey: expect.stringMatching(/^[a-z0-9.]+$/),
      afterId: 3,
      isRepeat: false,
      events: [expect.stringMatching(/^\{"v":1,"type":"tick"/)],
      maxEntries: 1010,
      maxBytes: 5000,
    })
    expect(second?.dedupKey).not.toBe(first?.dedupKey)
  })

  test('has at most 500 events', async () => {
    const { bus, log } = await open()
    await Promise.all(range(1, 1001).map(() => bus.publish(TICK)))
    expect(batchesOf(log).map(({ events }) => events.length)).toEqual([500, 500, 1])
  })

  test.each([
    [
      [500_000, 500_000, 100],
      [2, 1],
    ],
    [
      [500_000, 500_001, 100],
      [1, 2],
    ],
    [
      [100, 1_000_001, 100],
      [1, 1, 1],
    ],
  ])('has at most a million characters, or one event: %j go as %j', async (lengths, counts) => {
    const { bus, log } = await open()
    await bus.publish({ type: 'tick', data: '' })
    const overhead = batchesOf(log)[0]?.events[0]?.length as number
    log.append.mockClear()
    await Promise.all(lengths.map((n) => bus.publish({ type: 'tick', data: 'x'.repeat(n - overhead) })))
    expect(batchesOf(log).map(({ events }) => events.length)).toEqual(counts)
  })

  test('waits until the previous one is delivered', async () => {
    const { bus, log } = await open()
    const reply = holdReply(log.append)
    start(bus, 'a')
    await settle()
    start(bus, 'b')
    await settle()
    start(bus, 'c')
    await settle()
    expect(sentData(log)).toEqual([['a']])
    await reply()
    expect(sentData(log)).toEqual([['a'], ['b', 'c']])
  })
})

describe('a publish', () => {
  test('needs one request and no further turn, resolves with the delivered event, and leaves no timer', async () => {
    const { bus, log } = await open()
    const subscription = bus.subscribe()
    for (const id of [1, 3]) {
      const nextTurn = turn()
      const outcomes = startMany(bus, 2)
      await nextTurn
      expect(outcomes).toEqual([stored(id), stored(id + 1)])
      for (const { value } of outcomes) expect(value).toBe(subscription.tryNext())
    }
    expect([log.sync.mock.calls, log.read.mock.calls, vi.getTimerCount()]).toEqual([[], [], 0])
  })

  test('waits a turn for the notifications of earlier events before it reads the log', async () => {
    const { bus, log, server, follower } = await open()
    const entries = server.write(1)
    setImmediate(() => follower.onEntries(entries))
    expect(await bus.publish(TICK)).toMatchObject({ id: 2 })
    expect(log.sync).not.toHaveBeenCalled()
  })

  test('is confirmed by its notification, event by event, before the reply', async () => {
    const { bus, log, server, follower } = await open({}, new QuietServer(4))
    const reply = holdReply(log.append)
    const outcomes = startMany(bus, 3)
    await settle()
    follower.onEntries(server.data.entries.slice(4, 6))
    await settle()
    expect(outcomes).toEqual([stored(5), stored(6), {}])
    follower.onEntries(server.data.entries.slice(6))
    await settle()
    expect(outcomes[2]).toEqual(stored(7))
    await reply()
    expect(log.sync).not.toHaveBeenCalled()
  })

  test.each<[string, (key: string) => unknown]>([
    ['no key', () => undefined],
    ['the key of another bus', (key) => `${'x'.repeat(key.length)}.1`],
    ['a key that only begins alike', (key) => `${key}01`],
    ['place 0', (key) => `${key}.0`],
    ['a place beyond the batch', (key) => `${key}.2`],
    ['a place that is no number', (key) => `${key}.x`],
  ])('is not confirmed by an entry with %s', async (_, keyOf) => {
    const { bus, log, server, follower } = await open({ timeoutMs: 100 }, new QuietServer(5))
    log.append.mockImplementation(never)
    const outcome = start(bus)
    await settle()
    follower.onEntries(server.write(1, { dedupKey: keyOf(batchesOf(log)[0]?.dedupKey as string) as string }))
    await passWithTurns(100)
    expect([bus.lastEventId, outcome]).toEqual([6, UNCONFIRMED])
  })

  test.each([undefined, 'fatal', 'unknown'] as const)(
    'that is confirmed already ignores its late reply (error: %s)',
    async (kind) => {
      const { bus, log, server, follower, reports } = await open()
      const reply = holdReply(log.append)
      const first = start(bus, 'a')
      await settle()
      follower.onEntries(server.data.entries)
      log.append.mockImplementation(never)
      start(bus, 'b')
      await settle()
      start(bus, 'c')
      await reply(kind && failure(kind))
      await passWithTurns(1000)
      expect([first, sentData(log), reports]).toEqual([stored(1), [['a'], ['b']], []])
    },
  )

  test('is refused when the pending ones take the last safe IDs', async () => {
    const server = new QuietServer()
    server.data.lastId = Number.MAX_SAFE_INTEGER - 2
    const { bus, reports } = await open({}, server)
    const outcomes = startMany(bus, 3)
    await settle()
    expect(outcomes.map(({ value }) => value?.id)).toEqual([2 ** 53 - 2, 2 ** 53 - 1, undefined])
    expect(reports).toEqual([{ type: 'event_rejected', reason: 'ids_exhausted', eventType: 'tick' }])
  })
})

describe('a stored publish that the bus has not read yet', () => {
  /** Two events are stored as 3 and 4. The bus is at 0, and its sync waits for `resume`. */
  async function setUp() {
    const opened = await open({ timeoutMs: 1000 })
    const { bus, log, real, server } = opened
    server.write(2)
    let resume = () => {}
    log.sync.mockImplementationOnce(async (...args) => {
      await new Promise<void>((resolve) => (resume = resolve))
      return real.sync(...args)
    })
    const outcomes = startMany(bus, 2)
    await settle()
    expect(outcomes).toEqual([{}, {}])
    return { ...opened, outcomes, resume }
  }

  test('resolves with its event when the log has trimmed it', async () => {
    const { server, outcomes, resume } = await setUp()
    server.trimTo(5)
    resume()
    await settle()
    expect(outcomes).toMatchObject([{ value: { id: 3, data: 1 } }, { value: { id: 4, data: 2 } }])
  })

  test('waits for delivery while the log has the end of its batch', async () => {
    const { log, server, outcomes, resume } = await setUp()
    server.trimTo(4)
    const reply = holdReply(log.read)
    resume()
    await settle()
    expect(outcomes).toEqual([{}, {}])
    await reply()
    expect(outcomes).toMatchObject([{ value: { id: 3, data: 1 } }, { value: { id: 4, data: 2 } }])
  })

  test('resolves when the log is replaced, and is not stored again', async () => {
    const { server, outcomes, resume } = await setUp()
    server.replace('next')
    resume()
    await settle()
    expect([outcomes, server.data.lastId]).toEqual([[stored(3), stored(4)], 0])
  })

  test('resolves at its timeout', async () => {
    const { outcomes } = await setUp()
    await passWithTurns(999)
    expect(outcomes).toEqual([{}, {}])
    await passWithTurns(1)
    expect(outcomes).toEqual([stored(3), stored(4)])
  })

  test('resolves at its timeout also as the first event of the log', async () => {
    const { bus, log, server } = await open({ timeoutMs: 1000 })
    const reply = holdReply(log.append)
    const outcome = start(bus)
    await settle()
    server.kill()
    await reply()
    await passWithTurns(1000)
    expect([outcome, bus.lastEventId]).toEqual([stored(1), 0])
  })
})

describe('a reply', () => {
  test.each([0, 3])(
    'of an earlier epoch confirms its publish, and delivers nothing (%i new events)',
    async (count) => {
      const { bus, log, server } = await open()
      const reply = holdReply(log.append)
      const outcome = start(bus)
      await settle()
      server.replace('next', count)
      await bus.catchUp()
      log.sync.mockClear()
      await reply()
      expect([outcome, bus.lastEventId, log.sync.mock.calls]).toEqual([stored(1), count, []])
    },
  )

  test.each([0, 1])('with an ID that was read before reveals a rollback to %i', async (lastId) => {
    const { bus, server } = await open({}, new QuietServer(2))
    const frames = follow(bus.subscribe())
    server.rollBackTo(lastId)
    const outcome = start(bus)
    await settle()
    expect(outcome).toEqual(stored(lastId + 1))
    expect(bus.epoch).not.toBe(EPOCH)
    expect(frames).toEqual([resync('epoch_reset', 2, 1, { epoch: bus.epoch }), ...range(1, lastId + 1)])
  })

  test('that names another epoch has the events sent at once in that epoch', async () => {
    const { bus, log, server } = await open()
    server.replace('next', 5)
    server.trimTo(4)
    const outcome = start(bus)
    await settle()
    expect(outcome).toEqual(stored(6))
    expect(batchesOf(log)).toMatchObject([{ epoch: EPOCH }, { epoch: 'next', afterId: 5, isRepeat: false }])
  })

  test.each(['epoch', 'ended'] as const)(
    'of %j that sync contradicts is retried with backoff',
    async (result) => {
      const { bus, log } = await open()
      const times: number[] = []
      log.append.mockImplementation(async () => {
        if (times.push(performance.now()) > 20) await never()
        return result
      })
      start(bus)
      await passWithTurns(2500)
      expect(times).toEqual([0, 0, 100, 300, 700, 1500, 2500])
    },
  )
})

describe('a failed append', () => {
  test.each(['rejected', 'unknown'] as const)(
    '(%s) is retried after 100 ms, doubling up to a second',
    async (kind) => {
      const { bus, log } = await open()
      const times = failAll(log.append, failure(kind))
      start(bus)
      await passWithTurns(3500)
      expect(times).toEqual([0, 100, 300, 700, 1500, 2500, 3500])
    },
  )

  test('does not affect the delays or the errors after a success', async () => {
    const { bus, log } = await open({ timeoutMs: 1000 })
    log.append.mockRejectedValueOnce(failure('rejected')).mockRejectedValueOnce(failure('rejected'))
    start(bus)
    await passWithTurns(300)
    log.append.mockImplementationOnce(never)
    const silent = start(bus)
    await passWithTurns(1000)
    expect(silent).toEqual(UNCONFIRMED)
    expect(silent.error).not.toHaveProperty('cause')

    const other = await open()
    other.log.append.mockRejectedValueOnce(failure('rejected'))
    start(other.bus)
    await passWithTurns(100)
    const times = failAll(other.log.append, failure('rejected'))
    start(other.bus)
    await passWithTurns(300)
    expect(times).toEqual([0, 100, 300])
  })

  test('is retried without a delay when the connection is back', async () => {
    const { bus, server } = await open()
    const outcome = start(bus)
    queueMicrotask(() => server.kill())
    await settle()
    expect(outcome).toEqual({})
    server.up()
    await settle()
    expect(outcome).toEqual(stored(1))
  })

  test('that is fatal fails its batch at once, and the next batch is sent', async () => {
    const { bus, log, reports } = await open()
    const error = failure('fatal')
    let refuse = () => {}
    log.append.mockReturnValueOnce(new Promise((_, reject) => (refuse = () => reject(error))))
    const outcomes = startMany(bus, 2)
    await settle()
    outcomes.push(start(bus))
    await settle()
    refuse()
    await settle()
    expect(outcomes).toEqual([{ error }, { error }, stored(1)])
    expect(reports).toEqual([{ type: 'backend_unavailable', error }, { type: 'backend_available' }])
  })

  test('fails with a fatal error of the sync that follows it', async () => {
    const { bus, log } = await open()
    const error = failure('fatal')
    log.append.mockRejectedValueOnce(failure('unknown'))
    log.sync.mockRejectedValueOnce(error)
    const outcome = start(bus)
    await passWithTurns(100)
    expect([outcome, log.append.mock.calls.length]).toEqual([{ error }, 1])
  })
})

describe('a batch with an unknown outcome', () => {
  test('is not sent again if the log has it', async () => {
    const { bus, log } = await open()
    const reply = holdReply(log.append)
    const outcomes = startMany(bus, 2)
    await reply(failure('unknown'))
    await passWithTurns(100)
    expect([outcomes, log.append.mock.calls.length]).toEqual([[stored(1), stored(2)], 1])
  })

  test('is repeated unchanged, also after a repeat was rejected', async () => {
    const { bus, log, server } = await open()
    log.append.mockRejectedValueOnce(failure('unknown')).mockRejectedValueOnce(failure('rejected'))
    start(bus, 'a')
    await settle()
    start(bus, 'b')
    server.write(1)
    await passWithTurns(300)
    const [first, ...later] = batchesOf(log)
    const repeat = { ...first, isRepeat: true, afterId: 1 }
    expect(later).toEqual([repeat, repeat, expect.objectContaining({ isRepeat: false, afterId: 2 })])
  })

  test('is what any error means to a driver without classify', async () => {
    const { bus, log } = await open({}, new QuietServer(), { classify: undefined })
    log.append.mockRejectedValueOnce(failure('fatal'))
    const outcome = start(bus)
    await passWithTurns(100)
    expect([outcome, batchesOf(log)[1]?.isRepeat]).toEqual([stored(1), true])
  })

  test('is not repeated once its first event has arrived', async () => {
    const { bus, log, real, server, follower } = await open()
    log.append.mockRejectedValueOnce(failure('unknown'))
    const reply = holdReply(log.sync)
    const outcomes = startMany(bus, 2)
    await passWithTurns(100)
    await real.append(batchesOf(log)[0] as LogBatch)
    follower.onEntries(server.data.entries.slice(0, 1))
    await reply()
    expect([outcomes, log.append.mock.calls.length]).toEqual([[stored(1), {}], 1])
    follower.onEntries([server.data.entries[1] as LogEntry])
    await settle()
    expect(outcomes[1]).toEqual(stored(2))
  })

  test.each([
    ['the same epoch', EPOCH],
    ['a new epoch', 'next'],
  ])('fails at once if the first ID that it could have is trimmed in %s', async (_, epoch) => {
    const { bus, log, server } = await open({}, new QuietServer(2))
    const cause = failure('unknown')
    log.append.mockRejectedValueOnce(cause)
    const outcome = start(bus)
    await settle()
    server.replace(epoch, 4)
    server.trimTo(4)
    await passWithTurns(100)
    expect(outcome).toMatchObject({ error: { code: 'backend_unavailable', cause } })
    expect(log.append).toHaveBeenCalledOnce()
  })

  test('is sent as a new batch in a new epoch that has every ID that it could have', async () => {
    const { bus, log, server } = await open({}, new QuietServer(2))
    log.append.mockRejectedValueOnce(failure('unknown'))
    const outcome = start(bus)
    await settle()
    server.replace('next', 4)
    server.trimTo(3)
    await passWithTurns(100)
    expect(outcome).toEqual(stored(5))
    expect(batchesOf(log)[1]).toMatchObject({ epoch: 'next', isRepeat: false })
  })
})

describe('timeoutMs', () => {
  test('counts for each publish from its call, and is 10 seconds by default', async () => {
    const { bus, log } = await open()
    log.append.mockImplementation(never)
    await passWithTurns(50)
    const first = start(bus)
    await passWithTurns(1)
    const second = start(bus)
    await passWithTurns(9998)
    expect([first, second]).toEqual([{}, {}])
    await passWithTurns(1)
    expect([first, second]).toEqual([UNCONFIRMED, {}])
    await passWithTurns(1)
    // The remaining timer tests whether the backend has recovered.
    expect([second, vi.getTimerCount()]).toEqual([UNCONFIRMED, 1])
    await bus.close()
    expect(vi.getTimerCount()).toBe(0)
  })

  test('leaves no timer when overlapping publishes are confirmed', async () => {
    const { bus, log } = await open()
    const reply = holdReply(log.append)
    startMany(bus, 3)
    await reply()
    expect(vi.getTimerCount()).toBe(0)
  })

  test('of 0 lets a publish wait for any time', async () => {
    const { bus, server } = await open({ timeoutMs: 0 })
    server.kill()
    const outcome = start(bus)
    await passWithTurns(1e9)
    server.up()
    await settle()
    expect(outcome).toEqual(stored(1))
  })

  test.each(['publish', 'end'] as const)('fails %s with an error that has the last failure', async (what) => {
    const { bus, log, reports } = await open({ timeoutMs: 250 })
    const cause = failure('rejected')
    failAll(what === 'end' ? log.end : log.append, cause)
    const outcome = outcomeOf<unknown>(what === 'end' ? bus.end() : bus.publish(TICK))
    await passWithTurns(250)
    expect(outcome.error).toMatchObject({
      name: 'BackendUnavailableError',
      message: `${what} was not confirmed by the backend within 250 ms: ${cause.message}`,
      cause,
    })
    expect(reports).toEqual([{ type: 'backend_unavailable', error: outcome.error }])
  })

  test.each(['rejected', 'unknown'] as const)('ends the retries of a batch (%s)', async (kind) => {
    const { bus, log } = await open({ timeoutMs: 250 })
    const times = failAll(log.append, failure(kind))
    start(bus)
    await passWithTurns(5000)
    expect(times).toEqual([0, 100])
  })

  test.each([
    ['rejected', ['b']],
    ['unknown', ['a', 'b']],
  ] as const)('of a part of a batch (%s) leaves %j to be sent again', async (kind, data) => {
    const { bus, log, server } = await open({ timeoutMs: 100 })
    server.kill()
    const first = start(bus, 'a')
    await passWithTurns(50)
    const second = start(bus, 'b')
    log.append.mockImplementationOnce(async () => {
      server.kill()
      throw failure(kind)
    })
    server.up()
    await passWithTurns(50)
    server.up()
    await settle()
    expect([first, second]).toEqual([UNCONFIRMED, stored(data.length)])
    expect(sentData(log)).toEqual([['a', 'b'], data])
  })
})

describe('waiting publishes', () => {
  test('are not limited while the backend is available', async () => {
    const { bus, log } = await open()
    log.append.mockImplementation(never)
    for (let n = 0; n < 10_000; n++) void bus.publish(TICK)
    const outcome = start(bus)
    await settle()
    expect(outcome).toEqual({})
  })

  test('fail at once if the connection is refused for good, and are never sent', async () => {
    const { bus, log, follower } = await open()
    follower.onUnavailable(failure('unknown'))
    const outcomes = startMany(bus, 2)
    await settle()
    expect(outcomes).toEqual([{}, {}])
    const error = failure('fatal')
    follower.onUnavailable(error)
    follower.onAvailable()
    await settle()
    expect([outcomes, batchesOf(log)]).toEqual([[{ error }, { error }], []])
  })

  test('ask the log again after it refused a sync', async () => {
    const { bus, log, reports } = await open()
    const error = failure('fatal')
    log.sync.mockRejectedValueOnce(error).mockRejectedValueOnce(error)
    await expect(bus.catchUp()).rejects.toBe(error)
    await expect(bus.publish(TICK)).rejects.toBe(error)
    expect(await bus.publish(TICK)).toMatchObject({ id: 1 })
    expect(reports).toEqual([{ type: 'backend_unavailable', error }, { type: 'backend_available' }])
  })

  test('resolve with undefined when another process has ended the log', async () => {
    const { bus, log, server } = await open()
    const reply = holdReply(log.append)
    server.data.ended = true
    const first = start(bus)
    await settle()
    const second = start(bus)
    await reply()
    expect([first, second]).toStrictEqual([{ value: undefined }, { value: undefined }])
    server.kill()
    server.up()
    await settle()
    expect([bus.ended, bus.stats().published, log.append.mock.calls.length]).toEqual([true, 0, 1])
  })
})

describe('maxEventBytes', () => {
  test.each(['e', '€'])('admits exactly that many bytes of %j', async (character) => {
    const input = { type: 'tick', data: character.repeat(2000) }
    const event = await (await open()).bus.publish(input)
    const bytes = Buffer.byteLength(JSON.stringify(event))
    expect(await (await open({ maxEventBytes: bytes })).bus.publish(input)).toMatchObject({ id: 1 })
    const { bus } = await open({ maxEventBytes: bytes - 1 })
    await expect(bus.publish(input)).rejects.toMatchObject({
      name: 'RangeError',
      code: 'event_too_large',
      message: `the event has ${bytes} bytes of JSON, but maxEventBytes is ${bytes - 1}`,
    })
  })

  test('is 16 MiB by default', async () => {
    const { bus } = await open()
    await expect(bus.publish({ type: 'tick', data: 'x'.repeat(2 ** 24) })).rejects.toThrow(/is 16777216$/)
  })
})
