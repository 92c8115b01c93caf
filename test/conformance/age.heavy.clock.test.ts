/** `maxAgeMs` to the millisecond, on the backends whose clock can be faked. For real servers, see aging.ts. */

import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus, type LogBusOptions } from '../../src/backends/log/index.ts'
import { hubOf } from '../../src/bus-internals/hub-of.ts'
import { EventBus, readHistory } from '../../src/index.ts'
import { checkBus } from '../../src/testing/index.ts'
import { complete, DONE, range } from '../support/bus/frames.ts'
import { pass } from '../support/clock.ts'
import { type LogFaults, MemoryServer } from '../support/log/memory-log.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import {
  beforeNext,
  type ConformingBus,
  gap,
  type OpenOptions,
  pagedIds,
  publish,
  publishMany,
  read,
  rest,
} from './world.ts'

const MINUTE = 60_000
const DAY = 1440 * MINUTE
const maxAgeMs = 10 * MINUTE

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] }))
afterEach(() => void vi.useRealTimers())

interface Subject {
  readonly bus: ConformingBus
  /** Counts the events in storage, without making the bus look at the clock. */
  countStored(): number
}

function onLog(faults: LogFaults = {}) {
  // Replies within microtasks, since a turn of the event loop may be seconds on the fake clock.
  const server = new MemoryServer(Object.assign(faults, { delay: async () => {} }))
  const node = async (options: LogBusOptions = { maxAgeMs }) => {
    const bus = await createLogBus(server.log(), { onDiagnostic() {}, ...options })
    onTestFinished(() => bus.close({ drain: false }))
    return bus
  }
  return { server, node, countStored: () => server.stored?.entries.length ?? 0 }
}

const withServerClock = (clockOffsetMs: number) => async (options: OpenOptions) => {
  const { node, countStored } = onLog({ clockOffsetMs })
  return { bus: await node(options as LogBusOptions), countStored }
}

let file: TestFile | undefined
let keys = 0

const BACKENDS: Record<string, (options: OpenOptions) => Subject | Promise<Subject>> = {
  EventBus(options) {
    const bus = new EventBus(options)
    onTestFinished(() => bus.close())
    return { bus, countStored: () => hubOf(bus).store?.ring.size as number }
  },
  SQLite(options) {
    if (!file) {
      onTestFinished(() => {
        file = undefined
      })
    }
    file ??= TestFile.forTest()
    const [source, key] = [file, `bus ${++keys}`]
    const countStored = () => {
      const copy = source.copy()
      const { ringEvents } = copy.open({ readOnly: true }, key).stats()
      void copy.remove()
      return ringEvents
    }
    return { bus: source.open(options, key), countStored }
  },
  'a shared log': withServerClock(0),
  'a shared log whose clock is a day ahead': withServerClock(DAY),
  'a shared log whose clock is a day behind': withServerClock(-DAY),
}

describe.each(Object.entries(BACKENDS))('%s', (_, open) => {
  /** Events 1 and 2 are two minutes old, 3 and 4 one minute, and 5 and 6 are new. */
  async function staggered(): Promise<Subject> {
    const subject = await open({ maxAgeMs })
    for (const ms of [MINUTE, MINUTE, 0]) {
      await publish(subject.bus, 2)
      await pass(ms)
    }
    return subject
  }

  it('passes checkBus', { timeout: PROPERTY_TIMEOUT }, () =>
    checkBus(async (options) => (await open(options)).bus, {
      ...runs(50),
      timeout: 10_000,
      maxAgeMs,
      advanceTime: pass,
    }),
  )

  it('serves each event until it reaches the age, and not a millisecond longer', async () => {
    const { bus } = await staggered()
    await pass(maxAgeMs - 3 * MINUTE)
    for (const firstId of [1, 3, 5]) {
      await pass(MINUTE - 1)
      expect(await pagedIds(bus)).toEqual(range(firstId, 6))
      await pass(1)
      expect(await read(bus.subscribe({ lastEventId: 0 }), 1)).toEqual([gap(bus, 0, firstId + 2)])
      expect(await pagedIds(bus)).toEqual(range(firstId + 2, 6))
    }
  })

  it('serves no expired event while its timers are late', async () => {
    const { bus } = await staggered()
    vi.setSystemTime(Date.now() + maxAgeMs - MINUTE)
    expect(await read(bus.subscribe({ from: 'earliest' }), 3)).toEqual([5, 6, complete(2, 6)])
    vi.setSystemTime(Date.now() + MINUTE)
    expect(await readHistory(bus)).toMatchObject({ events: [], truncated: true })
  })

  it.each(['quiet', 'ended'])('deletes the events of a log that is %s within two seconds', async (state) => {
    const { bus, countStored } = await staggered()
    if (state === 'ended') await bus.end()
    await pass(maxAgeMs - 2 * MINUTE - 1)
    for (const count of [4, 2, 0]) {
      expect(countStored()).toBe(count + 2)
      await pass(2001)
      expect(countStored()).toBe(count)
      await pass(MINUTE - 2001)
    }
  })

  it('skips what expires during a replay', async () => {
    const { bus } = await staggered()
    const stream = bus.subscribe({ lastEventId: 0 })
    expect(await read(stream, 1)).toEqual([1])
    await pass(maxAgeMs - 2 * MINUTE)
    expect(await read(stream, 2)).toEqual([gap(bus, 1, 3), 3])
    await pass(2 * MINUTE)
    expect(await beforeNext(bus, stream)).toEqual([gap(bus, 3, 7), complete(2, 3)])
  })

  it('serves nothing that expires in a replay after the bus was closed', async () => {
    const { bus } = await staggered()
    const stream = bus.subscribe({ lastEventId: 0 })
    await read(stream, 1)
    await bus.close()
    await pass(maxAgeMs)
    expect(await rest(stream)).toEqual([gap(bus, 1, 7), complete(1, 1), DONE])
  })

  it('announces no gap to a subscriber without a cursor that has read nothing', async () => {
    const { bus } = await staggered()
    const stream = bus.subscribe({ from: 'earliest' })
    await pass(0)
    await pass(maxAgeMs - MINUTE)
    expect(await read(stream, 3)).toEqual([5, 6, complete(2, 6)])
  })

  it('leaves queued events readable, and announces what a subscriber behind its queue has missed', async () => {
    const { bus } = await open({ maxAgeMs })
    const stream = bus.subscribe({ maxQueued: 2, onEvicted: 'resume', warnings: false })
    await publish(bus, 4)
    await pass(MINUTE)
    await publish(bus, 1)
    await pass(maxAgeMs - MINUTE)
    expect(await read(stream, 4)).toEqual([1, 2, gap(bus, 2, 5), 5])
  })

  it('expires a burst as a whole, and not the burst after it', async () => {
    const { bus } = await open({ maxAgeMs })
    for (let bursts = 0; bursts < 2; bursts++) {
      await publishMany(bus, 700)
      await pass(MINUTE)
    }
    const oldest = async () => (await readHistory(bus, { after: 0, limit: 1 })).events[0]?.id
    await pass(maxAgeMs - 2 * MINUTE - 1)
    expect(await oldest()).toBe(1)
    await pass(MINUTE)
    expect(await oldest()).toBe(701)
    await pass(1)
    expect(await oldest()).toBeUndefined()
  })

  it('keeps the age of the events that a trim or the ring leaves', async () => {
    const { bus } = await open({ maxAgeMs, ringSize: 3 })
    for (let count = 0; count < 6; count++) {
      await publish(bus, 1)
      await pass(MINUTE)
    }
    await bus.trim(4)
    await pass(maxAgeMs - 2 * MINUTE - 1)
    expect(await pagedIds(bus)).toEqual([5, 6])
    await pass(1)
    expect(await pagedIds(bus)).toEqual([6])
  })
})

describe('on a shared log', () => {
  it('a bus makes no request until an event is due', async () => {
    let requests = 0
    const { node, countStored } = onLog({
      request() {
        requests++
        return 'delivered'
      },
    })
    const bus = await node()
    const requestsIn = async (ms: number) => {
      requests = 0
      await pass(ms)
      return requests
    }
    expect(await requestsIn(DAY)).toBe(0)
    await publish(bus, 1)
    expect(await requestsIn(maxAgeMs - 1)).toBe(0)
    expect(await requestsIn(1001)).toBe(1)
    expect([countStored(), bus.earliestAvailableId]).toEqual([0, 2])
    expect(await requestsIn(DAY)).toBe(0)
  })

  it('events without a recorded time count from when a bus with the option first sees them', async () => {
    const { node } = onLog()
    await publish(await node({}), 2)
    await pass(DAY)
    await (await node()).close()
    await pass(maxAgeMs - 1)
    const bus = await node()
    expect(await pagedIds(bus)).toEqual([1, 2])
    await pass(1)
    expect(await pagedIds(bus)).toEqual([])
  })

  it('the shortest maxAgeMs of any open bus decides', async () => {
    const { node, countStored } = onLog()
    const patient = await node()
    await publish(patient, 2)
    await node({ maxAgeMs: MINUTE })
    await pass(MINUTE + 1000)
    expect(countStored()).toBe(0)
    expect(await pagedIds(patient)).toEqual([])
  })

  it('a step of the server’s clock decides, and one of the process’s does not', async () => {
    const faults = { clockOffsetMs: 0 }
    const bus = await onLog(faults).node()
    await publish(bus, 2)
    vi.setSystemTime(Date.now() + DAY)
    faults.clockOffsetMs = -DAY
    expect(await pagedIds(bus)).toEqual([1, 2])
    faults.clockOffsetMs += maxAgeMs
    expect(await pagedIds(bus)).toEqual([])
  })

  it('a replay waits through an outage in which events expire, and then serves the others', async () => {
    const { server, node } = onLog()
    const bus = await node()
    await publish(bus, 3)
    await pass(MINUTE)
    await publish(bus, 1)
    const stream = bus.subscribe({ lastEventId: 0 })
    await read(stream, 1)
    server.kill()
    await pass(maxAgeMs - MINUTE + 1000)
    const frames = read(stream, 3)
    expect(hubOf(bus).store?.ring.size).toBe(0)
    server.up()
    expect(await frames).toEqual([gap(bus, 1, 4), 4, complete(2, 4)])
    expect(await pagedIds(bus)).toEqual([4])
  })

  it('a failed deletion is repeated', async () => {
    let failures = 0
    const { node, countStored } = onLog({ request: () => (failures-- > 0 ? 'request lost' : 'delivered') })
    await publish(await node(), 2)
    failures = 2
    await pass(maxAgeMs + 2000)
    expect(countStored()).toBe(0)
  })
})
