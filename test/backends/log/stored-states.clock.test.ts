/** The bounds on keeping a stored state within reach of the log. `test/conformance/state-bursts.ts` has the rules themselves. */

import { describe, expect, test, vi } from 'vitest'
import type { LogBus, LogBusOptions } from '../../../src/backends/log/index.ts'
import { createProjection, type ProjectionOptions } from '../../../src/extensions/state/index.ts'
import { BusRegistry } from '../../../src/index.ts'
import { sleep } from '../../../src/util/timer.ts'
import { EPOCH } from '../../support/bus/frames.ts'
import { publishTogether, replayedIds } from '../../support/log/shared-bus.ts'
import {
  failAll,
  failure,
  holdReply,
  never,
  open,
  outcomeOf,
  QuietServer,
  settle,
  TICK,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

const countOn = (bus: LogBus, options?: Partial<ProjectionOptions<unknown>>) =>
  createProjection<unknown>(bus, {
    initial: 0,
    reduce: (count) => (count as number) + 1,
    storeAs: 'count',
    ...options,
  })

const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms).then(settle)

describe('the events that starting projections keep', () => {
  /** A projection whose `load` is pending, on a log that has only its last batch. */
  async function loading(megabytes: number) {
    const opened = await open({}, new QuietServer(0, { keepsLastBatchOnly: true }))
    let finish = { resolve: (_: null) => {}, reject: (_: Error) => {} }
    const load = () => new Promise<null>((resolve, reject) => (finish = { resolve, reject }))
    const projection = countOn(opened.bus, { load })
    const ready = outcomeOf(projection.ready.then(() => projection.value))
    for (let n = 0; n < megabytes / 4; n++) await opened.bus.publish({ type: 'image', data: 'x'.repeat(4e6) })
    const outcome = async () => {
      finish.resolve(null)
      await settle()
      return ready
    }
    return { ...opened, projection, outcome, fail: () => finish.reject(new Error('no state')) }
  }

  test('take at most 32 MiB in the whole process', async () => {
    const [first, second] = [await loading(24), await loading(16)]
    expect(await second.outcome()).toMatchObject({ error: { code: 'snapshot_too_old' } })
    expect(await first.outcome()).toEqual({ value: 6 })
  })

  test('are not needed to catch up with a bus that never pauses', async () => {
    const full = await loading(32)
    await publishTogether(full.bus, 7000)
    const { bus, log, real } = await open({}, new QuietServer(5))
    log.read.mockImplementation((...range) => bus.publish(TICK).then(() => real.read(...range)))
    const ready = outcomeOf(countOn(bus).ready.then(() => true))
    await settle()
    expect([ready, log.read.mock.calls.length]).toEqual([{ value: true }, 1])
  })

  test('are continued from the log where they did not fit', async () => {
    expect(await (await loading(36)).outcome()).toEqual({ value: 9 })
  })

  test.each(['it is ready', 'it is closed', 'a retry', 'a resync'])('are released after %s', async (when) => {
    const first = await loading(24)
    if (when === 'it is ready') await first.outcome()
    else if (when === 'it is closed') first.projection.close()
    else if (when === 'a retry') first.fail()
    else {
      first.server.replace('other')
      await first.bus.catchUp()
    }
    await settle()
    expect(await (await loading(16)).outcome()).toEqual({ value: 4 })
  })
})

describe('catching up', () => {
  test('applies each page before it reads the next', async () => {
    const { bus, log, real } = await open({ ringSize: 1 }, new QuietServer(150))
    const projection = countOn(bus)
    const applied: unknown[] = []
    log.read.mockImplementation((...range) => {
      applied.push(projection.value)
      return real.read(...range)
    })
    await projection.ready
    expect([...applied, projection.value]).toEqual([0, 50, 100, 150])
  })

  test('shares its reads with other projections, and takes recent events from memory', async () => {
    const { bus, log } = await open({}, new QuietServer(100))
    await publishTogether(bus, 100)
    const projections = ['a', 'b', 'c'].map((storeAs) => countOn(bus, { storeAs }))
    await Promise.all(projections.map(({ ready }) => ready))
    expect(projections.map(({ value }) => value)).toEqual([200, 200, 200])
    expect(log.read.mock.calls.map(([afterId]) => afterId)).toEqual([0, 50])
  })

  test.each(['window', 'cache'])(
    'does not take events from its %s that another process has trimmed',
    async (place) => {
      const { bus, server } = await open({}, new QuietServer(place === 'cache' ? 5 : 0))
      if (place === 'cache') await replayedIds(bus, { lastEventId: 0 })
      else await publishTogether(bus, 5)
      server.trimTo(3)
      const projection = countOn(bus)
      await expect(projection.ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
      expect(projection.value).toBe(0)
    },
  )

  test('keeps a registry from closing the bus as idle', async () => {
    const { bus, log, real } = await open({}, new QuietServer(500))
    log.read.mockImplementation((...range) => sleep(400).then(() => real.read(...range)))
    new BusRegistry({ create: () => bus, idleMs: 1000 }).get('room')
    const ready = outcomeOf(countOn(bus).ready.then(() => true))
    for (let page = 0; page <= 10; page++) await pass(400)
    expect(ready).toEqual({ value: true })
  })

  test('does not skip an entry that is no event', async () => {
    const server = new QuietServer(3)
    server.write(1, { json: 'not JSON' })
    server.write(3)
    const { bus } = await open({}, server)
    await expect(countOn(bus).ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
  })

  test.each(['before the bus opened', 'during the read'])(
    'does not apply an event that expired %s, but is still stored',
    async (when) => {
      const server = new QuietServer(3)
      const { sync } = server.log()
      let firstId = when === 'during the read' ? 1 : 2
      const hidingSync: typeof sync = async (...args) => ({ ...(await sync(...args)), firstId })
      const { bus, log } = await open({ maxAgeMs: 60_000 }, server, { sync: hidingSync })
      const reply = holdReply(log.read)
      const projection = countOn(bus)
      const ready = outcomeOf(projection.ready)
      await settle()
      firstId = 2
      if (when === 'during the read') vi.advanceTimersByTime(60_000)
      await reply()
      expect([projection.value, ready]).toMatchObject([0, { error: { code: 'snapshot_too_old' } }])
    },
  )

  test('starts over if the log was replaced meanwhile', async () => {
    const { bus, server } = await open({}, new QuietServer(5))
    server.replace('other', 2)
    const projection = countOn(bus)
    await projection.ready
    expect(projection).toMatchObject({ value: 2, epoch: 'other' })
  })

  test('waits for the bus to reach a state that another process has stored', async () => {
    const { bus, server } = await open()
    server.write(5)
    server.data.states.set('count', { json: '4', lastEventId: 4, epoch: EPOCH })
    const projection = countOn(bus)
    await projection.ready
    expect(projection.value).toBe(5)
  })

  test('outlasts an outage', async () => {
    const { bus, log, real, reports } = await open({ timeoutMs: 1000 }, new QuietServer(5))
    failAll(log.read, failure('unknown'))
    const projection = countOn(bus)
    const { ready } = projection
    await pass(5000)
    log.read.mockImplementation(real.read)
    await pass(2000)
    await ready
    expect([projection.value, reports.filter(({ type }) => type === 'callback_error')]).toEqual([5, []])
  })
})

describe('an early save', () => {
  /** Publishes bursts that each fill half of the log, and returns how often the state was sent. */
  async function savesOf({ bus, log }: Awaited<ReturnType<typeof open>>, bursts: number) {
    for (let n = 0; n < bursts; n++) await publishTogether(bus, 500).then(settle)
    return log.saveState.mock.calls.length
  }

  test('holds up no publish', async () => {
    const opened = await open({ ringSize: 0 })
    opened.log.saveState.mockImplementation(never)
    await countOn(opened.bus).ready
    expect(await savesOf(opened, 3)).toBe(1)
  })

  test('takes at most a twentieth of the time', async () => {
    const opened = await open({ ringSize: 0 })
    const slow = { toJSON: () => void vi.advanceTimersByTime(400) }
    await countOn(opened.bus, { reduce: () => ({ slow }) }).ready
    expect(await savesOf(opened, 3)).toBe(1)
    await pass(6000)
    expect(await savesOf(opened, 0)).toBe(1)
    await pass(1000)
    expect(await savesOf(opened, 0)).toBe(2)
  })

  test.each([
    ['does not count the round trip of a small state', 10, 2],
    ['counts the transfer of a large state', 1e5, 1],
  ])('%s as such time', async (_, length, saves) => {
    const opened = await open({ ringSize: 0 })
    await countOn(opened.bus, { reduce: () => 'x'.repeat(length) }).ready
    const reply = holdReply(opened.log.saveState)
    await savesOf(opened, 2)
    await pass(300)
    await reply()
    expect(await savesOf(opened, 0)).toBe(saves)
  })

  test('that fails is repeated only by the timer', async () => {
    const opened = await open({ ringSize: 0 })
    opened.log.saveState.mockRejectedValueOnce(failure('fatal'))
    await countOn(opened.bus).ready
    expect(await savesOf(opened, 3)).toBe(1)
    await pass(1000)
    expect(await savesOf(opened, 1)).toBe(3)
  })

  test("is not made with a projection's own `save`", async () => {
    const opened = await open({ ringSize: 0 })
    const save = vi.fn()
    await countOn(opened.bus, { storeAs: undefined, load: () => null, save }).ready
    await savesOf(opened, 2)
    expect(save).not.toHaveBeenCalled()
  })
})

describe('`close`', () => {
  async function withUnsavedEvent(options?: LogBusOptions) {
    const opened = await open({ timeoutMs: 5000, ...options })
    await countOn(opened.bus).ready
    await opened.bus.publish(TICK)
    return { ...opened, saved: () => opened.log.saveState.mock.calls.map(([, { json }]) => json) }
  }

  test('saves at once, and again after the pending publishes, however often it is called', async () => {
    const { bus, log, saved } = await withUnsavedEvent()
    const reply = holdReply(log.append)
    bus.publish(TICK)
    void bus.close()
    const closing = bus.close({ drain: false })
    await settle()
    expect(saved()).toEqual(['1'])
    await reply()
    await closing
    expect(saved()).toEqual(['1', '2'])
  })

  test.each([
    ['before it, with nothing pending', 0, 0],
    ['before it', 0, 1],
    ['during it', 1, 501],
  ])('takes one timeout in an outage that began %s', async (_, batches, pending) => {
    const { bus, log, real } = await withUnsavedEvent()
    log.append.mockImplementation(never)
    log.saveState.mockImplementation(never)
    if (batches) {
      log.append.mockImplementationOnce(real.append)
      log.saveState.mockImplementationOnce(real.saveState)
    }
    publishTogether(bus, pending).catch(() => {})
    const closed = outcomeOf(bus.close().then(() => true))
    await settle()
    // A save that the timer has begun meanwhile may take up to a second longer.
    await pass(5000)
    await pass(batches * 1000)
    expect(closed).toEqual({ value: true })
  })

  test.each([
    ['has missed no event', { ringSize: 1 }, 0, 0],
    ['can be replayed from the ring', {}, 1, 0],
    ['can be replayed within the byte limit', { maxRingBytes: 1000 }, 1, 0],
    ['is beyond the ring', { ringSize: 1 }, 1, 5000],
    ['is beyond the byte limit', { maxRingBytes: 200 }, 1, 5000],
  ])('waits for a replay only if the state is at risk: one that %s', async (_, limits, missed, ms) => {
    const { bus, log } = await open({ timeoutMs: 5000, ...limits }, new QuietServer(5))
    log.read.mockImplementation(never)
    countOn(bus)
    await publishTogether(bus, missed)
    const closed = outcomeOf(bus.close().then(() => true))
    await settle().then(settle)
    expect(closed).toEqual(ms ? {} : { value: true })
    await pass(ms)
    expect([closed, log.saveState.mock.calls]).toEqual([{ value: true }, []])
  })

  test('does not wait for a replay from a backend that is down', async () => {
    const { bus, log, server } = await open({ timeoutMs: 0, ringSize: 1 }, new QuietServer(5))
    log.read.mockImplementation(never)
    countOn(bus)
    await bus.publish(TICK)
    server.kill()
    await expect(bus.close()).resolves.toBeUndefined()
  })

  test('makes no safety checks for a projection that still follows', async () => {
    const { bus, log } = await withUnsavedEvent({ checkIntervalMs: 100 })
    log.append.mockImplementation(never)
    bus.publish(TICK)
    void bus.close()
    await settle()
    log.sync.mockClear()
    await pass(1000)
    expect(log.sync).not.toHaveBeenCalled()
  })

  test.each(['before', 'during'])('%s `load` stores nothing that it returns', async (when) => {
    const { bus, log } = await open()
    const reply = holdReply(log.append)
    // As a `load` does whose subscription has ended early.
    const load = vi.fn(async () => {
      await bus.publish(TICK)
      void bus.close()
      return { data: 'a part', lastEventId: bus.lastEventId }
    })
    countOn(bus, { load })
    if (when === 'before') void [bus.publish(TICK), bus.close()]
    await settle()
    await reply()
    await bus.close()
    expect([load.mock.calls.length, log.saveState.mock.calls]).toEqual([when === 'before' ? 0 : 1, []])
  })

  test('stores the events that a projection has missed while its stored state was on the way', async () => {
    const { bus, log, server } = await open({ ringSize: 0 })
    const reply = holdReply(log.loadState)
    countOn(bus)
    await publishTogether(bus, 1500)
    const closing = bus.close()
    await settle()
    await reply()
    await closing
    expect(server.data.states.get('count')).toMatchObject({ json: '1500' })
  })
})
