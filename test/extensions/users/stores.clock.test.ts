/** The next user may see a page, so its stores forget their state at a logout. */

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Channel, connectChannels } from '../../../src/client/index.ts'
import { createStore, type StateStore } from '../../../src/extensions/state/index.ts'
import { disconnectUser, EventBus } from '../../../src/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { fakeBrowser } from '../../support/client/fake-browser.ts'
import { passWithTurns } from '../../support/clock.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { newUser } from '../../support/users.ts'

type Login = { user?: string | null; status?: number }

async function passSeconds(count: number): Promise<void> {
  for (let second = 0; second < count; second++) await passWithTurns(1000)
}

/** Connects all tabs, whatever the channel's name. */
class TabChannel {
  static readonly open = new Set<TabChannel>()
  onmessage = (_: { data: string }) => {}

  constructor() {
    TabChannel.open.add(this)
  }

  postMessage(data: string): void {
    for (const other of TabChannel.open) if (other !== this) queueMicrotask(() => other.onmessage({ data }))
  }

  close(): void {
    TabChannel.open.delete(this)
  }
}

function site({ isPage = true, cursor }: { isPage?: boolean; cursor?: false } = {}) {
  fakeClock()
  const reportError = vi.fn()
  onTestFinished(() => void vi.unstubAllGlobals())
  if (isPage) {
    fakeBrowser()
    vi.stubGlobal('window', globalThis)
    vi.stubGlobal('BroadcastChannel', TabChannel)
    vi.stubGlobal('reportError', reportError)
  }
  const bus = new EventBus()
  const user = newUser()
  const login: Login & { user: string | null } = { user }
  const snapshot = () => ({ data: 'secret' })
  const fetch = faultyFetch((request) => {
    if (login.status) return new Response(null, { status: login.status })
    const route = { user: login.user, maxDurationMs: 10_000 }
    return request.url.includes('/channels')
      ? channelsResponse(() => ({ bus, snapshot }), request, route)
      : sseResponse(bus, request, { ...route, snapshot, cursor })
  })
  const connection = connectChannels('http://page/channels', { fetch })
  onTestFinished(connection.close)

  function open(source: string | Channel, lastEventId?: string): StateStore<string> {
    const options = typeof source === 'string' ? { fetch } : {}
    const store = createStore(source, { ...options, lastEventId, initial: '', reduce: (state) => state })
    onTestFinished(store.close)
    return store
  }
  function change(next: Login, isDisconnected = true): void {
    Object.assign(login, next)
    if (isDisconnected) void disconnectUser(user)
  }
  return { open, change, channel: connection.channel, reportError }
}

describe.each(['a URL', 'a channel'])('a store of %s', (kind) => {
  async function live(options?: { isPage: boolean }) {
    const { open, change, channel } = site(options)
    const store = open(kind === 'a URL' ? 'http://page/' : channel('a'))
    await passSeconds(1)
    const seen: string[] = []
    store.subscribe(() => seen.push(`${store.status} ${store.getSnapshot()}`))
    return { store, seen, change }
  }

  test.each<[string, Login, boolean]>([
    ['a logout', { status: 401 }, true],
    ['a logout on a route for visitors', { user: null }, true],
    ['a change of user', { user: 'bob' }, false],
  ])('forgets its state after %s, once its listeners have seen the 401', async (_, next, isDisconnected) => {
    const { store, seen, change } = await live()
    change(next, isDisconnected)
    await passSeconds(12)
    expect([seen, store.error]).toMatchObject([['closed secret', 'closed '], { status: 401 }])
  })

  test.each<[string, Login, boolean]>([
    ['an expired token', { status: 401 }, false],
    ['an expired login on a route for visitors', { user: null }, false],
    ['a ban', { status: 403 }, true],
  ])('keeps its state at %s', async (_, next, isDisconnected) => {
    const { seen, change } = await live()
    change(next, isDisconnected)
    await passSeconds(12)
    expect(seen).toEqual(['closed secret'])
  })

  test('keeps its state at an expiry that follows the logout of another device', async () => {
    const { seen, change } = await live()
    change({})
    await passSeconds(1)
    change({ status: 401 }, false)
    await passSeconds(12)
    expect(seen).toEqual(['closed secret'])
  })

  test('keeps its state outside a page', async () => {
    const { seen, change } = await live({ isPage: false })
    change({ status: 401 })
    await passSeconds(2)
    expect(seen).toEqual(['closed secret'])
  })
})

test('a store learns of a logout on a route without cursors', async () => {
  const { open, change } = site({ cursor: false })
  const store = open('http://page/')
  await passSeconds(1)
  expect(store.getSnapshot()).toBe('secret')
  change({ status: 401 })
  await passSeconds(2)
  expect(store.getSnapshot()).toBe('')
})

// Each origin has a budget and a `BroadcastChannel` of its own, and so stands for a tab.
test.each([
  ['its own tab', () => 'http://page/'],
  ['other tabs', (n: number) => `http://tab${n}/`],
])('a store that polls for lack of a connection learns of a logout from %s', async (_, urlOf) => {
  const { open, change } = site()
  const stores = Array.from({ length: 5 }, (_, n) => open(urlOf(n)))
  await passSeconds(2)
  expect(stores.map((store) => store.getSnapshot())).toEqual(Array(5).fill('secret'))
  change({ status: 401 })
  await passSeconds(3)
  expect(stores.map((store) => store.getSnapshot())).toEqual(Array(5).fill(''))
})

test('a 401 that one store of a connection handles is no uncaught error', async () => {
  const { open, change, channel, reportError } = site()
  const stores = [open(channel('a')), open(channel('b')), open(channel('c'))] as const
  stores[1].subscribe(() => stores[1].error)
  await passSeconds(1)
  change({ status: 401 })
  await passSeconds(2)
  expect([stores.map(({ status }) => status), reportError.mock.calls]).toEqual([Array(3).fill('closed'), []])
})

test('a store that the server has rendered does not go back to that older state at a logout', async () => {
  const { open, change } = site()
  const store = open('http://page/', 'earlier:1')
  await passSeconds(1)
  change({ status: 401 })
  await passSeconds(2)
  expect([store.status, store.getSnapshot()]).toEqual(['closed', 'secret'])
})
