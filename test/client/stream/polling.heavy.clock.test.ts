import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type ConnectBusOptions, connectBus } from '../../../src/client/index.ts'
import { createProjection, createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { range } from '../../support/bus/frames.ts'
import { fakeBrowser } from '../../support/client/fake-browser.ts'
import { pass } from '../../support/clock.ts'
import { buffering, ChannelSite, type Handler, Recording } from '../../support/http/channels.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllGlobals()
})

const counter = { initial: 0, reduce: (count: number) => count + 1 }

class Site {
  readonly bus = new EventBus()
  readonly requests: Request[] = []
  options: SseStreamOptions = {}
  proxy = (handler: Handler) => handler
  /** Like a server that was released before polls. */
  ignoresPolls = false

  readonly fetch = faultyFetch((request) => {
    this.requests.push(request)
    const headers = new Headers(request.headers)
    if (this.ignoresPolls) headers.delete('sse-poll')
    const forwarded = new Request(request, { headers, signal: request.signal })
    this.#forwarded.push(forwarded)
    return this.proxy((received) => sseResponse(this.bus, received, this.options))(forwarded)
  })
  /** The signal of a collected request no longer aborts. */
  readonly #forwarded: Request[] = []

  get isPolled(): boolean {
    return this.requests.at(-1)?.headers.has('sse-poll') === true
  }

  read(options: ConnectBusOptions = {}): Recording {
    return new Recording(connectBus('/events', { fetch: this.fetch, ...options }))
  }

  tick(count = 1, data: unknown = null): void {
    for (let n = 0; n < count; n++) this.bus.publish({ type: 'tick', data })
  }
}

describe.each(['everything', 'body'] as const)('behind a proxy that buffers %s', (what) => {
  let site: Site
  beforeEach(() => {
    site = new Site()
    site.proxy = (handler) => buffering(handler, what)
  })

  test('a stream falls back to long polling, which its reader does not notice', async () => {
    site.tick()
    const onOpen = vi.fn()
    const reader = site.read({ lastEventId: 0, onOpen })
    await pass(16_000)
    expect(reader.shown).toEqual([1, 'replay_complete'])
    onOpen.mockClear()
    const before = site.requests.length
    await pass(60_000)
    expect(site.requests.length - before).toBe(3)
    for (const id of range(2, 4)) {
      site.tick()
      await pass(250)
      expect(reader.shown.at(-1)).toBe(id)
    }
    site.bus.end()
    await pass(250)
    expect([reader.shown, reader.outcome]).toEqual([[1, 'replay_complete', 2, 3, 4], 'done'])
    expect(onOpen).not.toHaveBeenCalled()
  })

  test.each(['quiet', 'busy'])('a %s stream returns to streaming when the proxy is gone', async (traffic) => {
    const reader = site.read({ lastEventId: 0 })
    await pass(16_000)
    expect(site.isPolled).toBe(true)
    site.proxy = (handler) => handler
    for (const _ of range(1, 450)) {
      if (traffic === 'busy') site.tick()
      await pass(100)
    }
    expect(site.isPolled).toBe(false)
    expect(reader.data).toHaveLength(site.bus.lastEventId)
  })

  test('a store stays live, and channels join without waiting for the poll', async () => {
    const channels = new ChannelSite()
    const bus = channels.rooms.get('state')
    const snapshot = createProjection(bus, counter)
    channels.resolve = (name) => (name === 'state' ? { bus, snapshot } : { bus: channels.rooms.get(name) })
    const events = channels.connect({ fetch: faultyFetch(buffering(channels.handle, what)) })
    const store = createStore(events.channel('state'), counter)
    await pass(20_000)
    const statuses = new Set([store.status])
    store.subscribe(() => statuses.add(store.status))
    const joiner = connectBus(events.channel('quiet'))
    await pass(1500)
    expect(joiner.readyState).toBe(1)
    channels.say('state')
    await pass(60_000)
    expect([store.getSnapshot(), ...statuses]).toEqual([1, 'live'])
  })
})

describe('longPolling', () => {
  test('fails a channel that holds up the events of others, and says so', async () => {
    const site = new ChannelSite()
    const onError = vi.fn()
    const onRetry = vi.fn()
    site.options = { onError }
    site.resolve = (name) => (name === 'slow' ? new Promise(() => {}) : { bus: site.rooms.get(name) })
    site.say('busy')
    const events = site.connect({ longPolling: true, fetch: faultyFetch(buffering(site.handle)) })
    const busy = new Recording(connectBus(events.channel('busy'), { lastEventId: 0 }))
    connectBus(events.channel('slow'), { onRetry })
    await pass(5100)
    expect(busy.data).toEqual(['busy'])
    expect(onError.mock.calls).toMatchObject([[{ code: 'resolver_timeout' }, 'slow']])
    expect(onRetry.mock.calls).toMatchObject([[{ error: { code: 'channel_failed' } }]])
  })

  test('waits for a slow snapshot after a resync', async () => {
    const site = new Site()
    site.options = {
      snapshot: () => new Promise((resolve) => setTimeout(resolve, 7000, { data: 7, lastEventId: 0 })),
    }
    const reader = site.read({ lastEventId: 'other:1', longPolling: true })
    await pass(8000)
    expect(reader.shown).toEqual(['state_resync_required', 'snapshot', 'replay_complete'])
  })

  test('does not spin if a cache responds at once', async () => {
    const site = new Site()
    const headers = { 'content-type': 'text/event-stream' }
    site.proxy = () => () =>
      new Response(site.requests.length < 50 ? ': poll\n\n: poll done 250\n\n' : '', { headers })
    site.read({ longPolling: true })
    await pass(1000)
    expect(site.requests).toHaveLength(5)
  })

  test('true polls from the start, in responses of bounded size', async () => {
    const site = new Site()
    const sizes: number[] = []
    site.options = { onClose: ({ bytes }) => sizes.push(bytes) }
    site.proxy = buffering
    site.tick(100, 'x'.repeat(50_000))
    const reader = site.read({ lastEventId: 0, longPolling: true })
    await pass(1000)
    expect(reader.shown).toEqual([...range(1, 100), 'replay_complete'])
    expect(sizes.length).toBeGreaterThan(1)
    expect(Math.max(...sizes)).toBeLessThan(1.1 * 2 ** 20)
  })

  test.each([{ longPolling: false }, { method: 'POST' }])('is never used with %j', async (options) => {
    const site = new Site()
    site.proxy = buffering
    site.read(options)
    await pass(60_000)
    expect(site.requests.length).toBeGreaterThan(1)
    expect(site.requests.filter(({ headers }) => headers.has('sse-poll'))).toEqual([])
  })

  test.each<Partial<Site>>([{ ignoresPolls: true }, { options: { cursor: false } }])(
    'is a stream for %j',
    async (server) => {
      const site = Object.assign(new Site(), server)
      const reader = site.read({ longPolling: true })
      await pass(0)
      site.tick()
      await pass(60_000)
      expect([reader.data.length, site.requests.length]).toEqual([1, 1])
    },
  )

  test('reconnects only once to a server that sends nothing at all', async () => {
    const site = new Site()
    site.options = { retryMs: 0, heartbeatMs: 0, cursor: false }
    site.read()
    await pass(300_000)
    expect(site.requests).toHaveLength(2)
  })
})

describe('a page on HTTP/1.1', () => {
  test.each([false, true])('keeps three streams, and the others poll (old server: %s)', async (isOld) => {
    fakeBrowser()
    const site = Object.assign(new Site(), { ignoresPolls: isOld })
    const readers = range(1, 8).map(() => site.read({ lastEventId: 0 }))
    for (const _ of range(1, 3)) {
      await pass(500)
      expect(site.bus.subscriberCount).toBe(3)
      site.tick()
      await pass(1000)
    }
    for (const { shown } of readers) expect(shown).toEqual(['replay_complete', 1, 2, 3])
  })

  test('gives the connection of a closed stream to one that polls', async () => {
    fakeBrowser()
    const site = new Site()
    const first = connectBus('/events', { fetch: site.fetch })
    for (const _ of range(1, 3)) site.read()
    await pass(100)
    first.close()
    await pass(0)
    expect([site.bus.subscriberCount, site.isPolled]).toEqual([3, false])
  })

  test('lets no more than two polls hang on a slow backend', async () => {
    // A timestamp has room for only 12 random bits, so real draws sometimes tie.
    let draws = 0
    using _ = vi.spyOn(Math, 'random').mockImplementation(() => (++draws % 1000) / 1000)
    fakeBrowser()
    const site = new Site()
    site.options = {
      snapshot: () => new Promise((resolve) => setTimeout(resolve, 5000, { data: 7, lastEventId: 0 })),
    }
    const stores = range(1, 8).map(() => createStore('/events', { ...counter, fetch: site.fetch }))
    onTestFinished(() => {
      for (const store of stores) store.close()
    })
    await pass(1500)
    expect(site.bus.subscriberCount).toBe(5)
    await pass(30_000)
    expect(stores.map((store) => store.getSnapshot())).toEqual(Array(8).fill(7))
  })

  test.each([
    ['pagehide', 'pageshow'],
    ['freeze', 'resume'],
  ])('disconnects at %s, and catches up at %s', async (leave, back) => {
    const browser = fakeBrowser()
    const site = new Site()
    site.options = { snapshot: createProjection(site.bus, counter) }
    const store = createStore('/events', { ...counter, fetch: site.fetch })
    onTestFinished(store.close)
    await pass(100)
    browser.dispatch(leave)
    site.tick()
    await pass(60_000)
    expect([site.bus.subscriberCount, site.requests.length, store.status]).toEqual([0, 1, 'reconnecting'])
    browser.dispatch(back)
    await pass(0)
    expect([store.getSnapshot(), store.status]).toEqual([1, 'live'])
  })

  test.each([
    [{ limitConnections: false }, {}],
    [{ method: 'POST' }, {}],
    [{}, { cursor: false }],
  ] as const)('leaves streams connected with %j on a server with %j', async (options, serverOptions) => {
    fakeBrowser()
    const site = new Site()
    site.options = serverOptions
    for (const _ of range(1, 5)) site.read(options)
    await pass(10_000)
    expect([site.bus.subscriberCount, site.requests.length]).toEqual([5, 5])
  })

  test('asks another origin for polls and ephemeral events without a preflight', async () => {
    fakeBrowser()
    const site = new Site()
    const options = { fetch: site.fetch, longPolling: true, onEphemeral() {} }
    new Recording(connectBus('http://api/events?room=1', options))
    await pass(0)
    const [{ url, headers }] = site.requests as [Request]
    expect([url, ...headers.keys()]).toEqual([
      'http://api/events?room=1&ssePoll=250&sseEphemeral=1',
      'accept',
    ])
  })
})

test('a path that has streamed gets no longer timeouts for a few lost requests', async () => {
  const site = new Site()
  site.options = { retryMs: 0 }
  const recording = site.read({ lastEventId: 0, connectTimeoutMs: 1000, idleTimeoutMs: 500, retryMs: 0 })
  await pass(100)
  site.proxy = (handler) => (site.requests.length <= 5 ? () => new Promise(() => {}) : handler)
  await pass(1000)
  site.tick()
  await pass(7000)
  expect(recording.frames.flatMap(({ id }) => id ?? [])).toEqual([1])
})
