import { describe, expect, onTestFinished, test } from 'vitest'
import { connectBus, connectSse, type SseOptions } from '../../../src/client/index.ts'
import { fakeServer } from '../../support/client/server.ts'

const { fetch } = fakeServer()

const TYPES: [keyof SseOptions, unknown[]][] = [
  ['fetch', [null, 'fetch', {}]],
  ['method', [null, 1]],
  ['headers', [null, 'a: b', 1]],
  ['body', [null, new ReadableStream(), { async *[Symbol.asyncIterator]() {} }, { getReader() {} }]],
  ['credentials', [null, true]],
  ['lastEventId', [null, {}, true]],
  ['cursorParam', [null, 1]],
  ['signal', [null, {}, 'x']],
  ['retryMs', [null, '1']],
  ['maxRetryMs', [null, '1']],
  ['maxRetries', [null, '1']],
  ['connectTimeoutMs', [null, '1']],
  ['idleTimeoutMs', [null, '1']],
  ['onEvicted', [null, 1]],
  ['maxBufferSize', [null, '1']],
  ['onOpen', [null, {}]],
  ['onRetry', [null, {}]],
  ['onError', [null, {}]],
]

const RANGES: [keyof SseOptions, unknown[]][] = [
  ['lastEventId', [-1, 1.5, NaN, 2 ** 53, Infinity, 'a\nb', 'a\rb', 'a\0b']],
  ['cursorParam', ['']],
  ['retryMs', [-1, 0.5, NaN]],
  ['maxRetryMs', [-1, 0.5, NaN]],
  ['maxRetries', [-1, 0.5, NaN]],
  ['connectTimeoutMs', [-1, 0.5, NaN]],
  ['idleTimeoutMs', [-1, 0.5, NaN]],
  ['onEvicted', ['', 'stop', 'resume\n']],
  ['maxBufferSize', [0, -1, 0.5, NaN]],
]

describe.each([
  ['connectSse', connectSse],
  ['connectBus', connectBus],
] as const)('%s refuses at the door', (_, connect) => {
  test.each(TYPES)('a wrong type of %s, with a TypeError that names it', (name, values) => {
    for (const value of values) {
      expect.soft(() => connect('http://test/', { fetch, [name]: value })).toThrow(TypeError)
      expect.soft(() => connect('http://test/', { fetch, [name]: value })).toThrow(name)
    }
  })

  test.each(RANGES)('a %s out of its domain, with a RangeError that names it', (name, values) => {
    for (const value of values) {
      expect.soft(() => connect('http://test/', { fetch, [name]: value }), `${value}`).toThrow(RangeError)
      expect.soft(() => connect('http://test/', { fetch, [name]: value })).toThrow(name)
    }
  })

  test('a URL that is none, and options that are none', () => {
    for (const url of [undefined, null, 1, {}, [], () => ''] as never[]) {
      expect.soft(() => connect(url, { fetch })).toThrow(/^url must be/)
      expect.soft(() => connect(url, { fetch })).toThrow(TypeError)
    }
    for (const options of [null, 1, 'x'] as never[]) {
      expect.soft(() => connect('http://test/', options)).toThrow(TypeError)
      expect.soft(() => connect('http://test/', options)).toThrow(/options/)
    }
  })

  test('what the platform could never send, which would be tried for ever, without quoting it', () => {
    const refusals: [string, string | URL, SseOptions][] = [
      ['url', '/secret', {}],
      ['url', 'http://user:secret@test/', {}],
      ['method', 'http://secret/', { method: 'GET', body: 'x' }],
      ['method', 'http://secret/', { method: 'TRACE' }],
      ['credentials', 'http://secret/', { credentials: 'secret' as never }],
      ['headers', 'http://test/', { fetch, headers: { 'a secret': 'c' } }],
      ['headers', 'http://test/', { fetch, headers: { a: 'secret\n' + 'b' } }],
    ]
    for (const [name, url, options] of refusals) {
      const refused = () => connect(url, options)
      expect.soft(refused).toThrow(TypeError)
      expect.soft(refused).toThrow(name)
      expect.soft(refused).not.toThrow(/secret/)
    }
  })
})

test('what may be one of two types is refused by the names of both', () => {
  const refused = (url: unknown, options: object) => () =>
    connectSse(url as string, { fetch, ...options } as SseOptions)
  expect(refused(7, {})).toThrow('url must be of type string or URL, got number')
  expect(refused('http://test/', { headers: 7 })).toThrow(
    'headers must be of type function or object, got number',
  )
  expect(refused(null, {})).toThrow('url must be of type string or URL')
  expect(refused('http://test/', { lastEventId: true })).toThrow(
    'lastEventId must be of type string or number, got boolean',
  )
})

test('a URL that the platform cannot send is told apart, with what it must be where there is no page', () => {
  expect(() => connectBus('/events')).toThrow('url: must be absolute outside a browser')
  expect(() => connectBus('http://user:secret@test/')).toThrow('url: not valid in a fetch request')
  expect(() => connectBus('http://test/', { method: 'TRACE' })).not.toThrow(/url/)
  connectBus('/events', { fetch }).close()
})

test('a refused option makes no request', () => {
  const server = fakeServer()
  expect(() => connectSse('http://test/', { fetch: server.fetch, maxBufferSize: 0 })).toThrow(RangeError)
  expect(server.exchanges).toEqual([])
})

test.each<SseOptions>([
  Object.fromEntries([...TYPES, ...RANGES].map(([name]) => [name, undefined])),
  { lastEventId: 2 ** 53 - 1 },
  { lastEventId: 'x'.repeat(256) },
  { lastEventId: '~ !' },
  { retryMs: Infinity },
  { maxRetries: 0, maxRetryMs: 0, connectTimeoutMs: 0, idleTimeoutMs: 0 },
  { maxBufferSize: Infinity },
  { maxBufferSize: 1 },
  { onEvicted: 'end' },
])('undefined options and boundary values connect and deliver events (%#)', async (options) => {
  const server = fakeServer()
  const stream = connectSse('http://test/', { ...options, fetch: server.fetch })
  onTestFinished(() => stream.close())
  const first = stream[Symbol.asyncIterator]().next()

  const request = (await server.latest()).answer('data: x\n\n')
  expect(request.lastEventId).toBe(options.lastEventId?.toString())
  expect((await first).value).toMatchObject({ data: 'x' })
})

const form = new FormData()
form.set('field', 'payload')

test.each([
  ['string', 'payload'],
  ['Uint8Array', new TextEncoder().encode('payload')],
  ['Blob', new Blob(['payload'])],
  ['FormData', form],
  ['URLSearchParams', new URLSearchParams({ field: 'payload' })],
])('a %s body is sent again after a disconnect', async (_, body) => {
  const received: string[] = []
  const stream = connectSse('http://test/', {
    method: 'POST',
    body,
    retryMs: 0,
    async fetch(url, init) {
      received.push(await new Request(url, init).text())
      if (received.length > 1) return new Response(null, { status: 204 })
      return new Response('id: 1\ndata: x\n\n', { headers: { 'content-type': 'text/event-stream' } })
    },
  })
  for await (const event of stream) expect(event.data).toBe('x')
  expect(received).toEqual([expect.stringContaining('payload'), expect.stringContaining('payload')])
})
