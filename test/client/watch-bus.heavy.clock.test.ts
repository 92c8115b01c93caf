import { AsyncLocalStorage } from 'node:async_hooks'
import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Channel, connectChannels, type WatchBusOptions, watchBus } from '../../src/client/index.ts'
import { createStore } from '../../src/extensions/state/index.ts'
import { EventBus, type EventBusOptions, followBus } from '../../src/index.ts'
import { type ChannelSource, channelsResponse, sseResponse } from '../../src/server/web/index.ts'
import { faultPlans, faultyFetch } from '../../src/testing/index.ts'
import { publish } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { pass } from '../support/clock.ts'
import { buffering, type Handler } from '../support/http/channels.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { ENDPOINT, REPLAYED, Script, useClockWithoutJitter } from './scripted.ts'

useClockWithoutJitter()

const PATHS = ['a URL', 'a channel', 'polls of a URL', 'polls of a channel'] as const

/** Records the callbacks in order: an event as its ID. */
function watch(source: string | Channel, options: WatchBusOptions = {}) {
  const calls: unknown[] = []
  const stop = watchBus(source, {
    ...options,
    onEvent: (event) => calls.push(event.id) && options.onEvent?.(event),
    onReset: () => calls.push('reset') && options.onReset?.(),
    onStatus: (status, error) => calls.push(error ?? status) && options.onStatus?.(status, error),
  })
  onTestFinished(stop)
  const soon = async (ms = 1000) => {
    await pass(ms)
    return calls.splice(0)
  }
  return { stop, soon }
}

class Site {
  bus: EventBus
  source: Omit<ChannelSource, 'bus'> = {}
  status = 200
  requests = 0
  readonly watch: (options?: WatchBusOptions) => ReturnType<typeof watch>
  #connection = new AbortController()

  constructor(path: (typeof PATHS)[number], options: EventBusOptions = {}, through = faultyFetch) {
    this.bus = new EventBus(options)
    const handle: Handler = (request) => {
      this.requests++
      const { bus, source, status } = this
      const connection = { signal: this.#connection.signal, retryMs: 100 }
      if (status !== 200) return new Response(null, { status })
      if (path.endsWith('URL')) return sseResponse(bus, request, { ...source, ...connection })
      return channelsResponse(() => ({ bus, ...source }), request, connection)
    }
    const longPolling = path.startsWith('polls') || undefined
    const fetch = through(longPolling ? buffering(handle) : handle)
    // A stall may split the opening before it has stated the heartbeat interval.
    const connection = { fetch, longPolling, idleTimeoutMs: 20_000 }
    const events = connectChannels(ENDPOINT, connection)
    this.watch = (own) =>
      path.endsWith('URL') ? watch(ENDPOINT, { ...connection, ...own }) : watch(events.channel('room'), own)
  }

  disconnect(): void {
    this.#connection.abort()
    this.#connection = new AbortController()
  }

  async outage(meanwhile: () => void): Promise<void> {
    this.status = 503
    this.disconnect()
    await pass(1000)
    meanwhile()
    this.status = 200
  }
}

const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('change'), count: fc.nat(12) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom('disconnect' as const, 'restart' as const) }) },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant('wait'), ms: fc.constantFrom(0, 5, 50, 300, 9000) }),
  },
)
const scenario = fc.record({
  steps: fc.array(step, { maxLength: 20, size: 'max' }),
  faults: faultPlans(),
  ringSize: fc.constantFrom(1, 8, 1000),
  loadMs: fc.constantFrom(0, 20, 2000),
  hasSnapshot: fc.boolean(),
})

describe.each(PATHS)('on %s', (path) => {
  test('a page that loads on reset and adds each event misses no change', { timeout: PROPERTY_TIMEOUT }, () =>
    fc.assert(
      fc.asyncProperty(scenario, async ({ steps, faults, ringSize, loadMs, hasSnapshot }) => {
        const options = { ringSize, maxQueued: 4 }
        const site = new Site(path, options, (handle) => faultyFetch(handle, faults))
        if (hasSnapshot) site.source = { snapshot: () => ({ data: null, lastEventId: site.bus.lastEventId }) }
        let rows = 0
        const page = {
          rows: undefined as number | undefined,
          status: '',
          isLoading: false,
          faults: [] as string[],
        }
        const { stop } = site.watch({
          async onReset() {
            if (page.status === 'live' || page.isLoading) page.faults.push('reset while live or loading')
            const loaded = rows
            page.isLoading = true
            await new Promise((resolve) => setTimeout(resolve, loadMs))
            Object.assign(page, { rows: loaded, isLoading: false })
          },
          onEvent({ data }) {
            const row = data as number
            if (page.rows === undefined || row > page.rows + 1) page.faults.push(`${row} after ${page.rows}`)
            page.rows = Math.max(row, page.rows ?? 0)
          },
          onStatus(status) {
            if (status === 'live' && (page.isLoading || page.rows === undefined))
              page.faults.push('live too soon')
            page.status = status
          },
        })
        for (const step of steps) {
          if (step.kind === 'wait') await pass(step.ms)
          else if (step.kind === 'disconnect') site.disconnect()
          else if (step.kind === 'change')
            for (const _ of range(1, step.count)) site.bus.publish({ type: 'row', data: ++rows })
          else {
            site.bus.close({ drain: false })
            site.bus = new EventBus(options)
          }
        }
        const isCurrent = () => page.status === 'live' && page.rows === rows
        for (let turn = 0; turn < 100 && !isCurrent(); turn++) await pass(10_000)
        const shown = { ...page }
        stop()
        await pass(60_000)
        expect(shown).toMatchObject({ rows, status: 'live', faults: [] })
        expect(site.bus.subscriberCount).toBe(0)
      }),
      runs(60),
    ),
  )

  test('resets at the first position and after a gap, but not after a clean resume', async () => {
    const site = new Site(path, { ringSize: 2 })
    publish(site.bus, 1)
    const { soon } = site.watch()
    expect(await soon()).toEqual(['connecting', 'reset', 'live'])
    await site.outage(() => publish(site.bus, 2))
    expect(await soon(5000)).toEqual(['reconnecting', 2, 3, 'live'])
    await site.outage(() => {})
    expect(await soon(5000)).toEqual(['reconnecting', 'live'])
    await site.outage(() => publish(site.bus, 3))
    expect(await soon(5000)).toEqual(['reconnecting', 'reset', 5, 6, 'live'])
    site.bus.end()
    expect(await soon()).toEqual(['closed'])
  })

  test('delivers a burst of 1,000', async () => {
    const site = new Site(path)
    const { soon } = site.watch()
    await soon()
    publish(site.bus, 1000)
    expect(await soon()).toEqual(range(1, 1000))
  })

  test('resumes from lastEventId without a reset, unless that is malformed', async () => {
    const site = new Site(path)
    publish(site.bus, 2)
    expect(await site.watch({ lastEventId: 1 }).soon()).toEqual(['connecting', 2, 'live'])
    expect(await site.watch({ lastEventId: 'nonsense' }).soon()).toEqual(['connecting', 'reset', 'live'])
  })

  test('resets for an event that is too large, and is live again', async () => {
    const site = new Site(path)
    const { soon } = site.watch({ maxBufferSize: 500 })
    await soon()
    site.bus.publish({ type: 'large', data: 'a'.repeat(1000) })
    publish(site.bus, 1)
    expect(await soon()).toEqual(['reconnecting', 'reset', 'live', 2])
  })

  test('loads once if the bus has already ended', async () => {
    const site = new Site(path)
    site.bus.end()
    expect(await site.watch().soon()).toEqual(['connecting', 'reset', 'live', 'closed'])
  })

  test('closes with the error of a refusal', async () => {
    const site = new Site(path)
    site.status = 403
    expect(await site.watch().soon()).toMatchObject(['connecting', { code: 'sse_http_error', status: 403 }])
  })

  test('continues after callbacks that throw or reject, and reports them', async () => {
    const reported = vi.fn()
    vi.stubGlobal('reportError', reported)
    vi.stubGlobal('document', new EventTarget())
    onTestFinished(() => void vi.unstubAllGlobals())
    const site = new Site(path)
    const fail = () => {
      throw new Error('broken')
    }
    const watchers = [fail, async () => fail()].map((f) =>
      site.watch({ onEvent: f, onReset: fail, onStatus: f }),
    )
    await pass(1000)
    publish(site.bus, 2)
    for (const { soon } of watchers) expect(await soon()).toEqual(['connecting', 'reset', 'live', 1, 2])
    expect(reported).toHaveBeenCalledTimes(10)
  })

  test('retries a load that rejects, delivers events meanwhile, and is live only once it succeeds', async () => {
    vi.spyOn(console, 'error').mockImplementation(() => {})
    const site = new Site(path)
    let failures = 2
    const { soon } = site.watch({ onReset: () => failures-- > 0 && Promise.reject(new Error('offline')) })
    const hopeless = site.watch({ onReset: () => Promise.reject(new Error('offline')) })
    expect(await soon(500)).toEqual(['connecting', 'reset'])
    publish(site.bus, 1)
    expect(await soon(60_000)).toEqual([1, 'reset', 'reset', 'live'])
    expect(await hopeless.soon()).not.toContain('live')
    hopeless.stop()
    expect([await hopeless.soon(60_000), await soon()]).toEqual([[], []])
  })

  test('loads once for gaps that arrive together', async () => {
    const site = new Site(path)
    const { soon } = site.watch()
    await soon()
    for (const _ of range(1, 100)) site.bus.publish({ type: 'unserializable', data: 1n })
    expect((await soon()).filter((call) => call === 'reset')).toEqual(['reset'])
  })

  test('loads again for a gap that follows an event, which may have overwritten the first load', async () => {
    const site = new Site(path)
    const { soon } = site.watch()
    await soon()
    for (const data of [1n, 'older', 1n]) site.bus.publish({ type: 'changed', data })
    expect((await soon()).filter((call) => call === 'reset' || call === 2)).toEqual(['reset', 2, 'reset'])
  })

  test('closes with the error of a load that it cannot retry', async () => {
    vi.spyOn(console, 'error').mockImplementation(() => {})
    const site = new Site(path)
    site.bus.end()
    const error = new Error('offline')
    expect(await site.watch({ onReset: () => Promise.reject(error) }).soon()).toEqual([
      'connecting',
      'reset',
      error,
    ])
  })

  test('sends nothing and calls nothing if it is stopped at once, as in StrictMode', async () => {
    const site = new Site(path)
    const watchers = [site.watch(), site.watch({ signal: AbortSignal.abort() })]
    watchers[0]?.stop()
    for (const { soon } of watchers) expect(await soon()).toEqual([])
    expect([site.requests, vi.getTimerCount()]).toEqual([0, 0])
  })

  test.each(['onStatus', 'onReset', 'onEvent'])(
    'calls nothing after a stop or an abort in %s',
    async (name) => {
      const site = new Site(path)
      site.source = { from: 'earliest' }
      publish(site.bus, 3)
      const controller = new AbortController()
      const stopped = site.watch({ [name]: () => stopped.stop() })
      const aborted = site.watch({ [name]: () => controller.abort(), signal: controller.signal })
      const calls = ['connecting', 'reset', 'live', 1].slice(0, { onStatus: 1, onReset: 2 }[name])
      for (const { soon } of [stopped, aborted]) expect(await soon(30_000)).toEqual(calls)
      expect(site.bus.subscriberCount).toBe(0)
    },
  )

  test('runs callbacks in the async context of its own call', async () => {
    const site = new Site(path)
    const user = new AsyncLocalStorage<string>()
    const seen = new Set<string>()
    for (const name of ['a', 'b']) {
      const note = () => seen.add(`${name} ${user.getStore()}`)
      user.run(name, () => site.watch({ onEvent: note, onReset: note, onStatus: note }))
    }
    await pass(1000)
    user.run('publisher', () => publish(site.bus, 1))
    await pass(1000)
    expect([...seen]).toEqual(['a a', 'b b'])
  })
})

test('does not reset before the position has arrived, and resets for an unreadable event', async () => {
  const server = new Script()
  const { soon } = watch(ENDPOINT, { fetch: server.fetch })
  await server.finish('retry: 10\n\n')
  expect(await soon()).toEqual(['connecting'])
  await server.send('id: a:3\nevent: cursor\ndata:\n\n')
  expect(await soon()).toEqual(['reset', 'live'])
  await server.send('id: a:4\ndata: {\n\n', REPLAYED)
  expect(await soon()).toEqual(['reconnecting', 'reset', 'live'])
})

test.each(['its type', 'update', undefined])(
  'reads a route that sends the items of followBus, under the event name %s',
  async (eventName) => {
    const server = new Script()
    let bus = new EventBus({ epoch: 'a', ringSize: 2 })
    const serve = async (count: number) => {
      const items = followBus(bus, { cursor: server.last.headers.get('last-event-id') })
      const blocks: string[] = []
      for await (const { cursor, frame } of items) {
        const name = eventName ? `event: ${eventName === 'its type' ? frame.type : eventName}\n` : ''
        if (blocks.push(`id: ${cursor}\n${name}data: ${JSON.stringify(frame)}\n\n`) === count) break
      }
      await server.finish(...blocks)
      await server.untilNext()
      return soon(0)
    }
    const { soon } = watch(ENDPOINT, {
      fetch: server.fetch,
      lastEventId: eventName === 'its type' ? 'nonsense' : undefined,
    })
    expect(await soon(0)).toEqual(['connecting'])
    expect(await serve(1)).toEqual(['reset', 'live', 'reconnecting'])
    publish(bus, 2)
    expect(await serve(3)).toEqual([1, 2, 'live', 'reconnecting'])
    publish(bus, 3)
    expect(await serve(4)).toEqual(['reset', 4, 5, 'live', 'reconnecting'])
    // The second of these buses reuses the epoch, with IDs below the client's cursor.
    for (const count of [2, 1]) {
      bus = new EventBus({ epoch: 'b' })
      const ids = publish(bus, count)
      expect(await serve(count + 2)).toEqual(['reset', ...ids, 'live', 'reconnecting'])
    }
  },
)

test('the first item of followBus is a position, but no state for a store', async () => {
  const fetch = async () =>
    new Response(`id: a:3\n${REPLAYED}data: {"v":1,"type":"stream_ended","data":{}}\n\n`, {
      headers: { 'content-type': 'text/event-stream' },
    })
  const store = createStore(ENDPOINT, { fetch, initial: 0, reduce: (count) => count + 1 })
  expect(await watch(ENDPOINT, { fetch }).soon()).toEqual(['connecting', 'reset', 'live', 'closed'])
  expect(store.error).toMatchObject({ code: 'no_snapshot' })
})

test('loads once if an ended bus sends no position', async () => {
  const { soon } = watch(ENDPOINT, { fetch: async () => new Response(null, { status: 204 }) })
  expect(await soon()).toEqual(['connecting', 'reset', 'closed'])
})

test('closing the connection of a channel closes it without an error or a reset', async () => {
  const events = connectChannels(ENDPOINT, { fetch: new Script().fetch })
  const { soon } = watch(events.channel('room'))
  await pass(0)
  events.close()
  expect(await soon()).toEqual(['connecting', 'closed'])
})

test('without onStatus, a failure is reported: in a page as uncaught', async () => {
  const reportError = vi.fn()
  vi.stubGlobal('reportError', reportError)
  vi.stubGlobal('document', new EventTarget())
  watchBus(ENDPOINT, { fetch: async () => new Response(null, { status: 401 }), limitConnections: false })
  await pass(1000)
  expect(reportError.mock.calls).toMatchObject([[{ status: 401 }]])
})

test('callbacks may be methods', async () => {
  class Page {
    loads = 0
    fetch = async () => new Response(null, { status: 204 })
    onReset() {
      this.loads++
    }
  }
  const page = new Page()
  watchBus(ENDPOINT, page)
  await pass(1000)
  expect(page.loads).toBe(1)
})

test('does nothing in server-side rendering', async () => {
  const fetch = vi.spyOn(globalThis, 'fetch')
  for (const source of ['/events', connectChannels('/events').channel('room')]) {
    expect(await watch(source).soon()).toEqual([])
  }
  expect(fetch).not.toHaveBeenCalled()
})

test.each([undefined, () => {}, { onEvent: 1 }, { onReset: 'a' }, { retryMs: -1 }, { lastEventId: -1 }])(
  'throws at once for the options %o',
  (options) => {
    expect(() => watchBus(ENDPOINT, options as never)).toThrow(
      expect.objectContaining({ code: 'invalid_argument' }),
    )
  },
)
