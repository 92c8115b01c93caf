import { once } from 'node:events'
import type { RequestListener } from 'node:http'
import { connect } from 'node:http2'
import { describe, expect, it, onTestFinished } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import {
  type ChannelSource,
  serveChannels,
  serveSse,
  sseTransport,
  toNodeHandler,
} from '../../../src/server/node/index.ts'
import { channelsResponse, sseResponse, sseTransport as webTransport } from '../../../src/server/web/index.ts'
import { INITIALIZE, JSON_HEADERS, scene } from '../../support/acp/bridge.ts'
import { ended } from '../../support/http/client.ts'
import { serve } from '../../support/http/server.ts'
import { until, within } from '../../support/until.ts'

const path = `/?channels=${encodeURIComponent('[["a"],["b"]]')}`
const POLL = { 'sse-poll': '0' }
type RequestHeaders = Record<string, string>

const quietBus = () => new EventBus({ onDiagnostic() {} })

/** Requires a complete response. */
async function keepsSocket(route: RequestListener, headers: RequestHeaders = {}): Promise<boolean> {
  const server = await serve(route, { keepAliveTimeout: 600_000 })
  await ended(await server.open({ path, headers }))
  const { req, done } = await server.exchange()
  await done
  return req.socket.writable
}

async function openHttp2(route: RequestListener, headers: RequestHeaders = {}) {
  const server = await serve(route, { http2: true })
  const accepted = once(server.server, 'session')
  const client = connect(server.url())
  onTestFinished(() => client.destroy())
  const stream = client.request({ ':path': path, ...headers })
  const [session] = await accepted
  return { server, client, stream, session }
}

async function keepsSession(route: RequestListener, headers?: RequestHeaders): Promise<boolean> {
  const { server, stream, session } = await openHttp2(route, headers)
  await once(stream.resume(), 'end')
  await (await server.exchange()).done
  return !session.closed
}

/** `other` is the source of the second channel. */
type Route = (source: Source, other?: Source | false) => RequestListener
type Source = ChannelSource & { bus: EventBus }

const channelRoutes: Record<string, Route> = {
  serveChannels:
    (source, other = source) =>
    (req, res) =>
      serveChannels((name) => (name === 'a' ? source : other), req, res),
  channelsResponse: (source, other = source) =>
    toNodeHandler((request) => channelsResponse((name) => (name === 'a' ? source : other), request)),
}
const routes: Record<string, Route> = {
  serveSse:
    ({ bus, ...options }) =>
    (req, res) =>
      serveSse(bus, req, res, options),
  sseResponse: ({ bus, ...options }) => toNodeHandler((request) => sseResponse(bus, request, options)),
  ...channelRoutes,
}

const failing = (code = 'backend_unavailable'): Source => ({
  bus: quietBus(),
  snapshot: () => Promise.reject(Object.assign(new Error('down'), { code })),
})
function abortedWhileRunning(): Source {
  const stop = new AbortController()
  return { bus: quietBus(), signal: stop.signal, onOpen: () => queueMicrotask(() => stop.abort()) }
}
const causes: Record<string, () => Source> = {
  'an outage': failing,
  'an earlier abort': () => ({ bus: quietBus(), signal: AbortSignal.abort() }),
}

it.each(Object.entries(routes))(
  '%s sends GOAWAY for a closed bus, but not for a full one',
  async (_, route) => {
    const bus = new EventBus({ maxSubscribers: 1, onDiagnostic() {} })
    bus.subscribe()
    expect([await keepsSession(route({ bus })), await keepsSession(route({ bus }), POLL)]).toEqual([
      true,
      true,
    ])
    bus.close()
    expect([await keepsSession(route({ bus })), await keepsSession(route({ bus }), POLL)]).toEqual([
      false,
      false,
    ])
  },
)

it("a closed ACP bridge sends GOAWAY, but a route's own 503 does not", async () => {
  const { bridge } = scene()
  await bridge.close()
  const init = { method: 'POST', headers: JSON_HEADERS, body: JSON.stringify(INITIALIZE) }
  expect(await keepsSession(toNodeHandler(({ url }) => bridge.handleRequest(new Request(url, init))))).toBe(
    false,
  )
  const busy = () => new Response('busy', { status: 503, headers: { 'retry-after': '1' } })
  expect(await keepsSession(toNodeHandler(busy))).toBe(true)
})

describe.each([
  ['HTTP/1.1', keepsSocket],
  ['HTTP/2', keepsSession],
])('an %s connection', (_, isKept) => {
  describe.each(Object.entries(routes))('of %s', (_, route) => {
    it.each(Object.entries(causes))('is closed after %s, for streams and polls', async (_, source) => {
      expect(await isKept(route(source()))).toBe(false)
      expect(await isKept(route(source()), POLL)).toBe(false)
    })

    it('is kept after an abort of the running stream or poll', async () => {
      expect(await isKept(route(abortedWhileRunning()))).toBe(true)
      expect(await isKept(route(abortedWhileRunning()), POLL)).toBe(true)
    })

    it('is kept after any other failure', async () => {
      expect(await isKept(route(failing('bug')))).toBe(true)
    })

    it('is kept after a successful poll', async () => {
      expect(await isKept(route({ bus: quietBus() }), POLL)).toBe(true)
    })
  })

  it.each(Object.entries(channelRoutes))(
    'of %s is closed if one channel of a poll has an outage, but not if it is refused',
    async (_, route) => {
      expect(await isKept(route({ bus: quietBus() }, failing()), POLL)).toBe(false)
      expect(await isKept(route({ bus: quietBus() }, false), POLL)).toBe(true)
    },
  )

  it.each([
    ['backend_unavailable', false],
    ['draining', false],
    ['shutdown', false],
    ['bus_closed', isKept === keepsSocket],
    ['done', true],
    ['gone', true],
    ['session_taken_over', true],
    [undefined, true],
  ])('of a transport that closes with %s is kept: %s', async (reason, expected) => {
    const node: RequestListener = (req, res) => {
      const transport = sseTransport(req, res)
      transport.close(reason)
      return transport.closed
    }
    const web = toNodeHandler((request) => {
      const { transport, response } = webTransport(request)
      transport.close(reason)
      return response
    })
    expect([await isKept(node), await isKept(web)]).toEqual([expected, expected])
  })

  it('is closed after a 503 of resumable, but not after one that asks for no retry', async () => {
    const open = () => Promise.reject(Object.assign(new Error('down'), { code: 'backend_unavailable' }))
    const handler = resumable(() => new Response('body'), { open })
    const route = toNodeHandler(({ url }) =>
      handler(new Request(url, { method: 'POST', headers: { 'idempotency-key': crypto.randomUUID() } })),
    )
    expect(await isKept(route)).toBe(false)
    const logged = toNodeHandler(async ({ url }) => {
      const response = await handler(
        new Request(url, { method: 'POST', headers: { 'idempotency-key': crypto.randomUUID() } }),
      )
      await response.clone().text()
      return response
    })
    expect(await isKept(logged)).toBe(false)
    expect(await isKept(toNodeHandler(() => new Response(null, { status: 503 })))).toBe(true)
  })
})

it.each(Object.keys(routes))('%s keeps the socket of a stream whose room is deleted', async (name) => {
  const bus = quietBus()
  const route = routes[name] as Route
  const isKept = keepsSocket(route({ bus }))
  await until(() => bus.subscriberCount > 0)
  bus.close()
  expect(await isKept).toBe(true)
})

it.each(Object.entries(channelRoutes))(
  '%s sends GOAWAY when one channel has an outage, and the others continue',
  async (_, route) => {
    const bus = quietBus()
    const { client, stream } = await openHttp2(route({ bus }, failing()))
    let text = ''
    stream.on('data', (chunk) => (text += chunk))
    await within(once(client, 'goaway'), 'GOAWAY')
    bus.publish({ type: 'said', data: 'still here' })
    await until(() => text.includes('still here'), 'the event')
  },
)
