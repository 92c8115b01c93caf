/** Tabs share cookies, so a reconnect may belong to the next user. */

import { describe, expect, onTestFinished, test } from 'vitest'
import { connectBus, connectChannels, connectSse } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { disconnectUser, EventBus } from '../../../src/index.ts'
import { channelsResponse, sseResponse, sseTransport } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { passWithTurns } from '../../support/clock.ts'
import { buffering, type Handler } from '../../support/http/channels.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { newUser } from '../../support/users.ts'

type Fetch = ReturnType<typeof faultyFetch>
type Login = { user?: string | null }
type Route = { user: string; cursor?: false }

function site(login: Login, options: { snapshot?: () => { data: unknown } } = {}) {
  fakeClock()
  const bus = new EventBus()
  const server = { bus, login, requests: 0 }
  const handle: Handler = (request) => {
    server.requests++
    const route = { maxDurationMs: 60_000, ...server.login }
    return request.url.includes('/channels')
      ? channelsResponse(() => ({ bus, ...options }), request, route)
      : sseResponse(bus, request, { ...route, ...options })
  }
  const buffered = buffering(handle, 'everything')
  const fetch = faultyFetch((request) => (request.url.includes('/buffered') ? buffered : handle)(request))
  return Object.assign(server, { fetch })
}

function channelOf(fetch: Fetch) {
  const connection = connectChannels('/channels', { fetch })
  onTestFinished(connection.close)
  return connection.channel('a')
}

function read(stream: AsyncIterable<unknown> & { close(): void }) {
  onTestFinished(() => stream.close())
  const tab: { notes: string[]; status?: number } = { notes: [] }
  void (async () => {
    for await (const frame of stream) tab.notes.push(...(JSON.stringify(frame).match(/note \d+/) ?? []))
  })().catch(({ status }) => Object.assign(tab, { status }))
  return tab
}

describe.each([
  ['connectBus', (fetch: Fetch) => connectBus('/', { fetch })],
  ['connectSse', (fetch: Fetch) => connectSse('/', { fetch })],
  ['a poll', (fetch: Fetch) => connectBus('/buffered', { fetch })],
  ['a channel', (fetch: Fetch) => connectBus(channelOf(fetch))],
])('%s', (name, connect) => {
  const ann = { user: 'ann' }

  test.each<[Login, Login, number | undefined]>([
    [ann, ann, undefined],
    [ann, { user: 'bob' }, 401],
    [ann, { user: null }, 401],
    [{ user: null }, ann, undefined],
    // As in a rolling deploy.
    [ann, {}, undefined],
    [{}, ann, undefined],
  ])('of %j that reconnects as %j fails with %s', async (first, second, status) => {
    const server = site(first)
    const tab = read(connect(server.fetch))
    // Long enough to fall back to polls.
    await passWithTurns(20_000)
    server.bus.publish({ type: 'said', data: 'note 1' })
    await passWithTurns(1000)
    server.login = second
    for (let second = 0; second < 70; second += 10) await passWithTurns(10_000)
    server.bus.publish({ type: 'said', data: 'note 2' })
    await passWithTurns(5000)
    expect(tab).toEqual(status ? { notes: ['note 1'], status } : { notes: ['note 1', 'note 2'] })
  })

  test('on another device of a disconnected user misses nothing, and soon stops reconnecting', async () => {
    const user = newUser()
    const server = site({ user })
    const tab = read(connect(server.fetch))
    // Long enough to fall back to polls.
    await passWithTurns(20_000)
    const before = server.requests
    void disconnectUser(user)
    for (const n of [1, 2, 3, 4]) {
      server.bus.publish({ type: 'said', data: `note ${n}` })
      await passWithTurns(10_000)
    }
    expect(tab).toEqual({ notes: ['note 1', 'note 2', 'note 3', 'note 4'] })
    expect(server.requests - before).toBeLessThan(name === 'a poll' ? 15 : 6)
  })

  test('that keeps its access resumes after a short pause at each of many disconnects', async () => {
    const user = newUser()
    const server = site({ user })
    const tab = read(connect(server.fetch))
    await passWithTurns(20_000)
    for (let n = 1; n <= 20; n++) {
      const before = server.requests
      void disconnectUser(user)
      server.bus.publish({ type: 'said', data: `note ${n}` })
      await passWithTurns(249)
      // A renewed cookie may still be on its way.
      expect([server.requests, tab.notes.length]).toEqual([before, n - 1])
      for (const ms of [251, 250, 250]) await passWithTurns(ms)
      expect(tab.notes).toHaveLength(n)
    }
  })
})

describe.each([
  ['a bus', (request: Request, options: Route) => sseResponse(new EventBus(), request, options)],
  ['a transport', (request: Request, options: Route) => sseTransport(request, options).response],
])('the client of %s', (_, respond) => {
  test.each([
    ['with cursors is handed over', {}, 0],
    ['without cursors sees a lost connection', { cursor: false }, 1],
  ] as const)('%s at a disconnect', async (_, options, expected) => {
    fakeClock()
    const user = newUser()
    const count = { requests: 0, retries: 0 }
    const fetch = faultyFetch((request) => {
      count.requests++
      return respond(request, { ...options, user })
    })
    read(connectBus('/', { fetch, onRetry: () => void count.retries++ }))
    await passWithTurns(2000)
    void disconnectUser(user)
    await passWithTurns(500)
    expect(count).toEqual({ requests: 2, retries: expected })
  })
})

test.each([
  ['a URL', (fetch: Fetch) => ['/', { fetch }] as const],
  ['a channel', (fetch: Fetch) => [channelOf(fetch), {}] as const],
])('a lazy store of %s that was idle does not continue as the next user', async (_, sourceOf) => {
  const server = site({ user: 'ann' }, { snapshot: () => ({ data: 'of ann' }) })
  const [source, options] = sourceOf(server.fetch)
  const store = createStore(source, {
    ...options,
    initial: '',
    reduce: (_, { data }) => `${data}`,
    lazy: true,
  })
  onTestFinished(store.close)
  const leave = store.subscribe(() => {})
  await passWithTurns(1000)
  leave()
  await passWithTurns(20_000)
  expect(server.bus.subscriberCount).toBe(0)
  server.login = { user: 'bob' }
  server.bus.publish({ type: 'said', data: 'of bob' })
  store.subscribe(() => {})
  await passWithTurns(1000)
  expect([store.getSnapshot(), store.status, store.error]).toMatchObject([
    'of ann',
    'closed',
    { status: 401 },
  ])
})

test('a client with maxRetries: 0 sends no second request after a disconnect', async () => {
  const user = newUser()
  const server = site({ user })
  read(connectBus('/', { fetch: server.fetch, maxRetries: 0 }))
  await passWithTurns(1000)
  void disconnectUser(user)
  await passWithTurns(2000)
  expect(server.requests).toBe(1)
})
