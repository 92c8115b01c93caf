/** Rules that hold however a bus is read: as a stream or a channel, and each of these by polling through a buffering proxy. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type ConnectBusOptions, connectBus, connectChannels, type SseRetry } from '../../src/client/index.ts'
import { createStore } from '../../src/extensions/state/index.ts'
import { EventBus, type Frame } from '../../src/index.ts'
import { type ChannelSource, channelsResponse, sseResponse } from '../../src/server/web/index.ts'
import { faultyFetch } from '../../src/testing/index.ts'
import { range } from '../support/bus/frames.ts'
import { pass } from '../support/clock.ts'
import { buffering, type Handler, Recording } from '../support/http/channels.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const WAYS = [
  { name: 'a stream', isChannel: false, isPolled: false },
  { name: 'a channel', isChannel: true, isPolled: false },
  { name: 'a polled stream', isChannel: false, isPolled: true },
  { name: 'a polled channel', isChannel: true, isPolled: true },
]

const users = new AsyncLocalStorage<string>()
const counter = { initial: -1, reduce: (count: number) => count + 1 }

class Site {
  bus = new EventBus()
  source: Omit<ChannelSource, 'bus'> = {}
  maxDurationMs: number | undefined
  /** The status with which a proxy responds while the server is away. */
  outage: number | undefined
  requestCount = 0
  readonly retries: SseRetry[] = []
  readonly #way: (typeof WAYS)[number]

  constructor(way: (typeof WAYS)[number]) {
    this.#way = way
  }

  publish(count = 1, data: unknown = 0): void {
    for (let n = 0; n < count; n++) this.bus.publish({ type: 'note', data })
  }

  read(options: ConnectBusOptions = {}, user?: string): Recording {
    const [target, own] = this.#target(options, user)
    return new Recording(connectBus(target, own))
  }

  store(options: ConnectBusOptions = {}) {
    const [target, own] = this.#target(options)
    const store = createStore(target, { ...own, ...counter })
    onTestFinished(store.close)
    return store
  }

  #target(options: ConnectBusOptions, user = '') {
    const { isChannel, isPolled } = this.#way
    const handle: Handler = (request) => users.run(user, () => this.#handle(request))
    const connection = { fetch: faultyFetch(isPolled ? buffering(handle) : handle), longPolling: isPolled }
    const own = { onRetry: (retry: SseRetry) => this.retries.push(retry), ...options }
    return isChannel
      ? ([connectChannels('/events', connection).channel('room'), own] as const)
      : (['/events', { ...connection, ...own }] as const)
  }

  #handle(request: Request): Response | Promise<Response> {
    const { bus, source, maxDurationMs } = this
    this.requestCount++
    if (this.outage) return new Response(null, { status: this.outage })
    return this.#way.isChannel
      ? channelsResponse(async () => ({ bus, ...source }), request, { maxDurationMs })
      : sseResponse(bus, request, { ...source, maxDurationMs })
  }
}

describe.each(WAYS)('$name', (way) => {
  let site: Site
  beforeEach(() => {
    site = new Site(way)
  })

  const stopServer = async (status: number) => {
    await pass(2000)
    site.bus.close()
    site.outage = status
  }

  test.each([404, 502, 503])('is back within a second of a deploy that sends %i', async (status) => {
    const reader = site.read()
    await stopServer(status)
    await pass(5000)
    site.bus = new EventBus()
    site.outage = undefined
    site.publish(1, 'deployed')
    await pass(1200)
    expect([reader.data, reader.outcome]).toEqual([['deployed'], undefined])
    expect(site.retries).not.toEqual([])
    expect(site.retries.map(({ attempt }) => attempt)).toEqual(range(1, site.retries.length))
    expect(Math.max(...site.retries.map(({ delayMs }) => delayMs))).toBeLessThan(1000)
  })

  test('fails when a 404 outlasts the grace period', async () => {
    const reader = site.read()
    await stopServer(404)
    await pass(12_000)
    expect(reader.outcome).toMatchObject({ code: 'sse_http_error', status: 404 })
  })

  test('fails at once with a 404 before the first connection', async () => {
    site.outage = 404
    const reader = site.read()
    await pass(0)
    expect(reader.outcome).toMatchObject({ status: 404 })
  })

  test('expects a restart however short its last response was', async () => {
    site.read()
    await pass(2000)
    site.publish()
    await pass(300)
    site.outage = 502
    site.bus.close()
    await pass(3000)
    expect(site.retries.length).toBeGreaterThan(3)
  })

  test('applies its own `maxBufferSize`', async () => {
    site.publish(1, 'x'.repeat(500))
    const [small, large] = [200, 1000].map((maxBufferSize) => site.read({ lastEventId: 0, maxBufferSize }))
    await pass(1000)
    expect(small?.shown).toEqual(['state_resync_required', 'replay_complete'])
    expect(large?.shown).toEqual([1, 'replay_complete'])
  })

  test('gets no `replay_complete` if it asked for no replay', async () => {
    const reader = site.read()
    await pass(1000)
    site.publish()
    await pass(1000)
    expect(reader.shown).toEqual([1])
  })

  test('gets one `onClose` for each response', async () => {
    const onClose = vi.fn()
    site.source = { onClose }
    site.read({ signal: AbortSignal.abort() })
    const leave = new AbortController()
    site.read({ signal: leave.signal })
    await pass(1000)
    leave.abort()
    await pass(0)
    expect([onClose.mock.calls.length, site.bus.subscriberCount]).toEqual([site.requestCount, 0])
  })

  test.each([12_000, 55_000])('gets a snapshot that takes %i ms', async (ms) => {
    site.source = {
      snapshot: () => new Promise((resolve) => setTimeout(resolve, ms, { data: 0, lastEventId: 0 })),
    }
    const store = site.store()
    await pass(ms + (ms < 40_000 ? 16_000 : 65_000))
    expect([store.status, store.getSnapshot()]).toEqual(['live', 0])
  })

  test('makes a store ready only once it has the events after its snapshot', async () => {
    site.publish(3, 'x'.repeat(600_000))
    site.source = { snapshot: () => ({ data: 0, lastEventId: 0 }) }
    const store = site.store()
    const countWhenReady = store.ready.then(store.getSnapshot)
    await pass(1000)
    expect(await countWhenReady).toBe(3)
  })

  test('runs the callbacks of each request in its own async context, also after a resync', async () => {
    const seen = new Set<string>()
    const hook = (name: string) => () => void seen.add(`${name} ${users.getStore()}`)
    site.source = {
      filter: ({ data }) => data === users.getStore() || typeof data === 'bigint',
      snapshot: async () => ({ data: users.getStore(), lastEventId: site.bus.lastEventId }),
      onOpen: hook('open'),
      onClose: hook('close'),
    }
    const readers = ['ada', 'bob'].map((user) => site.read({}, user))
    for (const data of ['ada', 'bob', 1n, 'ada', 'bob']) {
      await pass(1000)
      users.run('eve', () => site.publish(1, data))
    }
    await pass(1000)
    site.outage = 503
    users.run('eve', () => site.bus.close())
    await pass(1000)
    const isData = ({ id, type }: Frame) => id !== undefined || type === 'snapshot'
    const received = readers.map(({ frames }) => frames.filter(isData).map(({ data }) => data))
    expect(received).toEqual([Array(4).fill('ada'), Array(4).fill('bob')])
    expect([...seen].sort()).toEqual(['close ada', 'close bob', 'open ada', 'open bob'])
  })

  describe('with `maxDurationMs`', () => {
    beforeEach(() => {
      site.maxDurationMs = 2000
    })

    test('changes responses unnoticed', async () => {
      const snapshot = vi.fn(() => ({ data: 0, lastEventId: 0 }))
      const onOpen = vi.fn()
      const live = site.read({ onOpen })
      await pass(10)
      site.source = { snapshot }
      const store = site.store()
      await pass(1000)
      const statuses = new Set([store.status])
      store.subscribe(() => statuses.add(store.status))
      for (const _ of range(1, 10)) {
        site.publish()
        await pass(2100)
      }
      expect(live.shown).toEqual(range(1, 10))
      expect([store.getSnapshot(), ...statuses]).toEqual([10, 'live'])
      expect([onOpen.mock.calls.length, snapshot.mock.calls.length, site.retries]).toEqual([1, 1, []])
      expect(site.requestCount).toBeGreaterThan(20)
    })

    test('moves its cursor past filtered events before they leave the ring', async () => {
      site.bus = new EventBus({ ringSize: 4 })
      site.source = { filter: () => false }
      const reader = site.read()
      for (const _ of range(1, 5)) {
        await pass(2333)
        site.publish(10)
      }
      await pass(2000)
      expect(reader.shown).toEqual([])
    })
  })
})
