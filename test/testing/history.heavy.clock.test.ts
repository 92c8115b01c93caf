/** `checkBus` on trimming, paging and age. */

import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { createLogBus, type SharedLog } from '../../src/backends/log/index.ts'
import { type BusLike, EventBus, type EventBusOptions, type Frame } from '../../src/index.ts'
import { type BusFactory, checkBus } from '../../src/testing/index.ts'
import { MemoryServer, minimalLog } from '../support/log/memory-log.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] }))
afterEach(() => void vi.useRealTimers())

const seeded = { seed: 1, numRuns: 30, timeout: 10_000 }
const aging = { ...seeded, maxAgeMs: 3_600_000, advanceTime: (ms: number) => vi.advanceTimersByTimeAsync(ms) }

const changed =
  (change: (bus: EventBus, trim: EventBus['trim']) => Partial<BusLike>): BusFactory =>
  (options) => {
    const bus = new EventBus(options)
    return Object.assign(bus, change(bus, bus.trim.bind(bus)))
  }

const withOptions =
  (change: (options: Parameters<BusFactory>[0]) => EventBusOptions): BusFactory =>
  (options) =>
    new EventBus({ ...options, ...change(options) })

const withDriver =
  (change: (log: SharedLog) => Partial<SharedLog>): BusFactory =>
  (options) => {
    const log = new MemoryServer().log()
    return createLogBus({ ...log, ...change(log) }, options)
  }

/** Forwards the members that a bus had before `trim`, and these. */
const wrapperWith =
  (...more: string[]): BusFactory =>
  (options) => {
    const bus = new EventBus(options)
    const getters = ['epoch', 'lastEventId', 'earliestAvailableId', 'ended', 'closed']
    const members = [...getters, 'publish', 'subscribe', 'end', 'close', ...more]
    return new Proxy({} as BusLike, {
      get(_, name) {
        const member = members.includes(name as string) ? Reflect.get(bus, name) : undefined
        return typeof member === 'function' ? member.bind(bus) : member
      },
    })
  }

/** Loads the next replayed event early, and serves it even if it is deleted by then. */
function readingAhead(bus: EventBus): Partial<BusLike> {
  const subscribe = bus.subscribe.bind(bus)
  return {
    subscribe(options) {
      const frames = subscribe(options)
      const next = frames.next.bind(frames)
      const lastId = bus.lastEventId
      let ahead: Promise<IteratorResult<Frame, undefined>> | undefined
      frames.next = async () => {
        const result = await (ahead ?? next())
        ahead = (result.value?.id ?? lastId) < lastId ? next() : undefined
        return result
      }
      return frames
    },
  }
}

describe('catches a bus that', () => {
  test.each<[string, BusFactory, string]>([
    ['trims nothing', changed(() => ({ trim() {} })), 'trim('],
    [
      'trims one event too few',
      changed((_, trim) => ({ trim: (id = 0) => trim(Math.max(0, id - 1)) })),
      'trim(',
    ],
    ['trims everything', changed((_, trim) => ({ trim: () => trim() })), 'trim('],
    ['serves a trimmed event that it has read ahead', changed(readingAhead), 'trim('],
    ['has a driver that only claims to trim', withDriver(() => ({ trim: async () => 'trimmed' })), 'trim('],
    [
      'pages one event short',
      changed((bus) => {
        const { ring } = Reflect.get(bus, Symbol.for('resumable-bus.hub')).store
        const slice = ring.slice.bind(ring)
        ring.slice = (afterId: number, toId: number) => slice(afterId, toId - 1)
        return {}
      }),
      'readHistory',
    ],
  ])('%s', async (_, createBus, step) => {
    const error = await checkBus(createBus, seeded).catch((error) => error)
    expect(error).toMatchObject({ code: 'mismatch' })
    expect(error.steps.at(-1)).toContain(step)
  })

  test.each<[string, BusFactory]>([
    ['ignores maxAgeMs', withOptions(() => ({ maxAgeMs: undefined }))],
    ['keeps events twice as long', withOptions(({ maxAgeMs = 0 }) => ({ maxAgeMs: 2 * maxAgeMs }))],
    ['keeps events half as long', withOptions(({ maxAgeMs = 0 }) => ({ maxAgeMs: maxAgeMs / 2 }))],
    [
      'has a driver that never deletes expired events',
      withDriver((log) => ({ sync: (seen, epoch, maxBytes) => log.sync(seen, epoch, maxBytes) })),
    ],
  ])('%s', async (_, createBus) => {
    const error = await checkBus(createBus, aging).catch((error) => error)
    expect(error).toMatchObject({ code: 'mismatch' })
    expect(error.steps.at(-1)).toContain('ms pass')
  })
})

describe('passes', () => {
  const strict: BusFactory = (options) => {
    expect(Object.keys(options)).toEqual(['ringSize', 'maxQueued'])
    return new EventBus(options)
  }

  test.each<[string, BusFactory]>([
    ['a wrapper without trim', wrapperWith()],
    ['a wrapper with trim, which readHistory refuses', wrapperWith('trim')],
    ['a driver with only the required members', (options) => createLogBus(minimalLog(), options)],
    ['a factory that refuses unknown options', strict],
  ])('%s', (_, createBus) => checkBus(createBus, seeded))

  test('a correct bus on a machine so slow that its events expire between steps', async () => {
    vi.useRealTimers()
    const slow = changed((bus) => {
      const publish = bus.publish.bind(bus)
      return {
        publish(input) {
          const event = publish(input)
          if (event?.id === 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12)
          return event
        },
      }
    })
    await checkBus(slow, { ...seeded, numRuns: 12, maxAgeMs: 10 })
  })
})

test.each([{ maxAgeMs: 9 }, { maxAgeMs: Infinity }, { advanceTime() {} }, { maxAgeMs: 10, advanceTime: 1 }])(
  'refuses %o',
  (parameters) =>
    expect(checkBus((options) => new EventBus(options), parameters as never)).rejects.toMatchObject({
      code: 'invalid_argument',
    }),
)
