import { afterEach, describe, expect, test, vi } from 'vitest'
import { connectBus, connectChannels, connectSse, watchBus } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { createAcpHttpStream } from '../../../src/integrations/acp/index.ts'
import { resumingFetch } from '../../../src/integrations/fetch/index.ts'

afterEach(() => vi.unstubAllGlobals())

const errorOf = (promise: Promise<unknown>) => promise.catch((error: unknown) => error)
const watch = (source: Parameters<typeof watchBus>[0]) =>
  new Promise((resolve) => watchBus(source, { onStatus: (_, error) => error && resolve(error) }))

/** Each resolves with the error that the client reports. */
const CLIENTS: Record<string, (url: string) => Promise<unknown>> = {
  connectBus: (url) => errorOf(connectBus(url).next()),
  connectSse: (url) => errorOf(connectSse(url).next()),
  watchBus: watch,
  channels: (url) => watch(connectChannels(url).channel('news')),
  createStore: (url) =>
    new Promise((resolve) => {
      const store = createStore(url, { initial: 0, reduce: (n) => n })
      store.subscribe(() => store.status === 'closed' && resolve(store.error))
    }),
  resumingFetch: (url) => errorOf(resumingFetch()(url)),
  acp: (url) =>
    errorOf(
      createAcpHttpStream(url).writable.getWriter().write({ jsonrpc: '2.0', id: 1, method: 'initialize' }),
    ),
}

describe.each(Object.entries(CLIENTS))('%s', (_, run) => {
  test.each(['fetch', 'fetch Request Response Headers TextEncoder TextDecoder'])(
    'reports api_missing without %s',
    async (names) => {
      vi.stubGlobal('location', new URL('http://localhost/app/'))
      for (const name of names.split(' ')) vi.stubGlobal(name, undefined)
      expect(await run('events')).toMatchObject({ code: 'api_missing' })
    },
  )

  test('resolves a relative URL against location', async () => {
    const urls: string[] = []
    const fetch = async (url: string) => {
      urls.push(new Request(url).url)
      return new Response('', { status: 403 })
    }
    vi.stubGlobal('location', new URL('http://localhost/app/'))
    vi.stubGlobal('fetch', fetch)
    await run('events')
    expect(urls[0]?.split('?')[0]).toBe('http://localhost/app/events')
  })
})

test('resumingFetch gives a mock of fetch the URL as it was written', async () => {
  vi.stubGlobal('location', new URL('http://localhost/app/'))
  vi.stubGlobal('fetch', async (url: string) => new Response(url))
  expect(await (await resumingFetch()('/chat')).text()).toBe('/chat')
})

test('a bus counts the same bytes without TextEncoder', () => {
  function ringBytes() {
    const bus = new EventBus({ maxRingBytes: 1000 })
    bus.publish({ type: 'said', data: 'é€🙂 %41\ud800\x7f' })
    return bus.stats().ringBytes
  }
  const expected = ringBytes()
  expect(expected).toBeGreaterThan(0)
  vi.stubGlobal('TextEncoder', undefined)
  expect(ringBytes()).toBe(expected)
})
