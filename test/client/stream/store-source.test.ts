import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { createStore } from '../../../src/extensions/state/index.ts'
import { fakeServer } from '../../support/client/server.ts'
import { ticks } from '../../support/state/store.ts'

afterEach(() => void vi.unstubAllGlobals())

test.each([
  ['an absolute URL', 'http://test/', {}],
  ['a URL object', new URL('http://test/'), {}],
  ['a relative URL on a page', '/events', { location: new URL('http://test/'), Request: class {} }],
])('a store on %s connects at once', (_, url, globals) => {
  const server = fakeServer()
  for (const [name, value] of Object.entries({ ...globals, fetch: server.fetch })) vi.stubGlobal(name, value)
  createStore(url, ticks).close()
  expect(server.exchanges).toHaveLength(1)
})

test('a lazy store connects to the URL that it was created with', () => {
  const { fetch, exchanges } = fakeServer()
  const url = new URL('http://test/a')
  const store = createStore(url, { ...ticks, fetch, lazy: true })
  onTestFinished(store.close)
  url.pathname = '/b'
  store.subscribe(() => {})
  expect(exchanges).toMatchObject([{ url: 'http://test/a' }])
})

test('a lazy store rejects an invalid longPolling when it is created', () => {
  const options = { ...ticks, fetch: fakeServer().fetch, lazy: true, longPolling: 'yes' as never }
  expect(() => createStore('http://test/', options)).toThrow('longPolling')
})
