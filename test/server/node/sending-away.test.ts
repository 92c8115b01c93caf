/** The heavy file of this name adds the causes over HTTP/2, transports and `resumable`. */

import { once } from 'node:events'
import { Agent, createServer, get, type RequestListener, request, type Server } from 'node:http'
import { describe, expect, it, onTestFinished } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import {
  type ChannelSource,
  serveChannels,
  serveSse,
  sseTransport,
  toNodeHandler,
} from '../../../src/server/node/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { ended, heard } from '../../support/http/client.ts'
import { handle } from '../../support/http/fetch-handler.ts'
import { serve } from '../../support/http/server.ts'
import { http2Open, makeBus, serveBus } from '../../support/http/surfaces.ts'
import { within } from '../../support/until.ts'

type Options = Omit<ChannelSource, 'bus'>

const path = `/?channels=${encodeURIComponent('[["a"]]')}`
const POLL = { 'sse-poll': '0' }
const keepAlive = { headers: { Connection: 'keep-alive' } }
const closeServer = (server: Server) => new Promise<void>((resolve) => server.close(() => resolve()))

const routes: Record<string, (bus: EventBus, options: Options) => RequestListener> = {
  serveSse: (bus, options) => (req, res) => serveSse(bus, req, res, options),
  'serveSse after a keep-alive header': (bus, options) => (req, res) =>
    serveSse(bus, req, res.setHeader('connection', 'keep-alive'), options),
  'serveSse after the head': (bus, options) => (req, res) => {
    res.writeHead(200, { 'content-type': 'text/event-stream' })
    return serveSse(bus, req, res, options)
  },
  sseResponse: (bus, options) => toNodeHandler((request) => sseResponse(bus, request, options)),
  serveChannels: (bus, options) => (req, res) => serveChannels(() => ({ bus, ...options }), req, res),
  'serveChannels with its own signal':
    (bus, { signal, ...options }) =>
    (req, res) =>
      serveChannels(() => ({ bus, ...options }), req, res, { signal }),
}

const causes: Record<string, (bus: EventBus) => Options | undefined> = {
  'an outage': () => ({
    snapshot: () => Promise.reject(Object.assign(new Error('down'), { code: 'backend_unavailable' })),
  }),
  'an earlier abort': () => ({ signal: AbortSignal.abort() }),
}

const failures: typeof causes = {
  'a failure': () => ({ snapshot: () => Promise.reject(new Error('down')) }),
  'a request for a closed bus': (bus) => void bus.close(),
  'the subscriber limit': (bus) => void bus.subscribe(),
}

/** What the head says of the connection, for each request until the server announces its close. */
async function announcements(route: RequestListener, headers = {}): Promise<unknown[]> {
  const server = await serve(route, { keepAliveTimeout: 600_000 })
  const agent = new Agent({ keepAlive: true })
  onTestFinished(() => agent.destroy())
  const said: unknown[] = []
  while (said.length < 3 && said.at(-1) !== 'close') {
    const [res] = await once(get(server.url(path), { agent, headers }), 'response')
    await once(res.resume(), 'end')
    const { req, done } = await server.exchange(said.length)
    await done
    said.push(res.headers.connection)
    if (said.at(-1) !== 'close') expect(req.socket.writable).toBe(true)
  }
  return said
}

const healthyEnds: typeof causes = {
  'an abort of the running stream'() {
    const stop = new AbortController()
    return { signal: stop.signal, onOpen: () => stop.abort() }
  },
  'its bus closes': (bus) => ({ onOpen: () => bus.close() }),
}

describe.each(Object.entries(routes))('the connection of %s', (name, route) => {
  async function isKept(prepare: (bus: EventBus) => Options | undefined, headers = {}): Promise<boolean> {
    const bus = new EventBus({ maxSubscribers: 1, onDiagnostic() {} })
    const server = await serve(route(bus, prepare(bus) ?? {}), { keepAliveTimeout: 600_000 })
    await ended(await server.open({ path, headers }))
    const { req, done } = await server.exchange()
    await done
    return req.socket.writable
  }

  it.each(Object.entries(causes))(
    'is closed after %s, so that the retry can reach another server',
    async (_, cause) => {
      expect([await isKept(cause), await isKept(cause, POLL)]).toEqual([false, false])
    },
  )

  if (name === 'serveSse after the head') {
    it('is kept after a failure, since the close cannot be announced', async () => {
      expect(await isKept((bus) => void bus.subscribe())).toBe(true)
    })
  } else {
    it.each(Object.entries(failures))(
      'is closed only with notice after %s, by the first retry',
      async (_, fail) => {
        for (const headers of [{}, POLL]) {
          const bus = new EventBus({ maxSubscribers: 1, onDiagnostic() {} })
          expect((await announcements(route(bus, fail(bus) ?? {}), headers)).slice(0, 2)).toContain('close')
        }
      },
    )
  }

  it.each(Object.entries(healthyEnds))(
    'is kept after %s, since the server may be healthy',
    async (_, end) => {
      expect([await isKept(end), await isKept(end, POLL)]).toEqual([true, true])
    },
  )

  it('is kept after a successful poll', async () => {
    expect(await isKept(() => ({}), POLL)).toBe(true)
  })
})

it.each([
  ['serveSse', 'an earlier abort'],
  ['serveSse', 'a request for a closed bus'],
  ['sseResponse', 'an earlier abort'],
  ['sseResponse', 'a request for a closed bus'],
  ['serveChannels with its own signal', 'an earlier abort'],
])('%s says `Connection: close` after %s, so that no request races the close', async (route, cause) => {
  const bus = new EventBus()
  const server = await serve(
    routes[route]?.(bus, { ...causes, ...failures }[cause]?.(bus) ?? {}) as RequestListener,
  )
  expect((await server.open({ ...keepAlive, path })).headers.get('connection')).toBe('close')
})

it('does not say `Connection: close` while other channels continue, or fetch would miss a truncation', async () => {
  const [open, closed] = [new EventBus(), new EventBus()]
  closed.close()
  const server = await handle((request) =>
    channelsResponse((name) => ({ bus: name === 'a' ? open : closed }), request),
  )
  const client = await server.open({
    ...keepAlive,
    path: `/?channels=${encodeURIComponent('[["a"],["b"]]')}`,
  })
  expect(client.headers.get('connection')).toBe('keep-alive')
})

it.each([
  [{ 'retry-after': '1' }, 'close'],
  [{ 'retry-after': '1', connection: 'keep-alive' }, 'close'],
  [{}, 'keep-alive'],
])('a 503 of a fetch handler with the headers %j says `Connection: %s`', async (headers, expected) => {
  const server = await handle(() => new Response(null, { status: 503, headers }))
  expect((await server.open(keepAlive)).headers.get('connection')).toBe(expected)
})

it.each([
  [2, 'close'],
  [2 ** 20, 'keep-alive'],
])('a 503 after 2 of %i uploaded bytes says `Connection: %s`', async (length, expected) => {
  const server = await handle(() => new Response(null, { status: 503, headers: { 'retry-after': '1' } }))
  const upload = request(server.url(), { method: 'POST', headers: { 'content-length': length } })
  onTestFinished(() => void upload.destroy())
  upload.on('error', () => {}).write('{}')
  expect((await once(upload, 'response'))[0].headers.connection).toBe(expected)
})

it('the reason of a transport closes its connection only with notice, at the retry', async () => {
  const said = await announcements((req, res) => {
    const transport = sseTransport(req, res)
    transport.close('done')
    return transport.closed
  })
  expect(said).toEqual(['keep-alive', 'close'])
})

describe('`bus.close()` and `server.close()`', () => {
  it.each([
    ['serveSse', (bus: EventBus) => serveBus(bus, {}, { http2: true })],
    ['toNodeHandler', (bus: EventBus) => handle((request) => sseResponse(bus, request), { http2: true })],
  ])('return over HTTP/2, though the client keeps its session (%s)', async (_name, start) => {
    const bus = makeBus()
    const server = await start(bus)
    const client = await http2Open(server.port)
    await heard(client, (t) => t.cursors.length > 0)
    bus.close()
    await ended(client)
    await within(closeServer(server.server as unknown as Server), 'server.close()')
  })
})

describe('the end of a stream', () => {
  type Route = (bus: EventBus, signal: AbortSignal) => RequestListener
  const routes: Record<string, Route> = {
    serveSse: (bus, signal) => (req, res) => serveSse(bus, req, res, { signal }),
    serveChannels: (bus, signal) => (req, res) => serveChannels(() => ({ bus }), req, res, { signal }),
    sseTransport: (_, signal) => (req, res) => {
      const transport = sseTransport(req, res)
      signal.addEventListener('abort', () => transport.close())
      return transport.closed
    },
    toNodeHandler: (bus, signal) => toNodeHandler((request) => sseResponse(bus, request, { signal })),
  }

  describe.each(Object.entries(routes))('of %s', (_, route) => {
    it('is the last chunk, and closes the connection of a closed server, even if its client does not', async () => {
      const stop = new AbortController()
      const server = await serve(route(makeBus(), stop.signal), { keepAliveTimeout: 600_000 })
      const client = await server.open({ ...keepAlive, path })
      expect(client.headers.get('transfer-encoding')).toBe('chunked')
      expect(client.headers.get('connection')).toBe('keep-alive')
      client.socket.allowHalfOpen = true
      const closed = closeServer(server.server as Server)
      stop.abort()
      await within(closed, 'server.close()')
      await ended(client)
    })

    it('keeps the connection of a server that is handed its sockets', async () => {
      const stop = new AbortController()
      const worker = createServer(route(makeBus(), stop.signal))
      const primary = await serve(() => {})
      primary.server
        .removeAllListeners('connection')
        .on('connection', (socket) => worker.emit('connection', socket))
      const [[req], client] = await Promise.all([
        once(worker, 'request'),
        primary.open({ ...keepAlive, path }),
      ])
      stop.abort()
      await ended(client)
      expect(req.socket.writable).toBe(true)
    })

    it('closes the HTTP/2 session of a closed server', async () => {
      const stop = new AbortController()
      const server = await serve(route(makeBus(), stop.signal), { http2: true })
      const client = await http2Open(server.port, { path })
      const closed = closeServer(server.server as Server)
      stop.abort()
      await within(closed, 'server.close()')
      await ended(client)
    })

    it('does not look like a dropped connection to fetch, nor the other way round', async () => {
      const stop = new AbortController()
      const server = await serve(route(makeBus(), stop.signal))
      const [dropped, complete] = [await fetch(server.url(path)), await fetch(server.url(path))]
      ;(await server.exchange()).req.socket.destroy()
      stop.abort()
      await expect(dropped.text()).rejects.toThrow('terminated')
      expect(await complete.text()).toContain('retry:')
    })
  })
})

it.each([
  ['HEAD', 'close'],
  ['GET', 'keep-alive'],
])('a closed server responds to %s with `Connection: %s`', async (method, expected) => {
  const bus = makeBus()
  const before = ({ url }: { url?: unknown }): unknown => url === '/last' && server.server.close()
  const server = await serveBus(bus, {}, { before })
  await server.open({ method: 'HEAD' })
  expect((await server.open({ method, path: '/last' })).headers.get('connection')).toBe(expected)
})
