import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import compression from 'compression'
import express from 'express'
import Fastify from 'fastify'
import { Hono } from 'hono'
import Koa from 'koa'
import { describe, expect, expectTypeOf, test, vi } from 'vitest'
import type { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { nodeRoute, SSE_HEADERS } from './planted.ts'
import { counter } from './subjects.ts'

vi.setConfig({ testTimeout: PROPERTY_TIMEOUT })

const seeded = { ...runs(20), timeout: 10_000 }
const failureOf = (check: Promise<void>) =>
  check.then(
    () => expect.unreachable('the check passed'),
    (error) => error,
  )

type Route = (req: IncomingMessage, res: ServerResponse) => Promise<void>

describe.each<[string, (route: Route) => RequestListener | Promise<RequestListener>]>([
  ['node:http', (route) => (req, res) => void route(req, res)],
  ['Express', (route) => express().get('/events', route)],
  ['Express with compression', (route) => express().use(compression()).get('/events', route)],
  [
    'an Express router on a path',
    (route) => {
      const app = express().use('/api', express.Router().get('/inbox', route))
      return (req, res) => app(Object.assign(req, { url: '/api/inbox' }), res)
    },
  ],
  [
    'Koa',
    (route) =>
      new Koa()
        .use((context) => {
          context.respond = false
          void route(context.req as IncomingMessage, context.res as ServerResponse)
        })
        .callback(),
  ],
  [
    'Fastify',
    async (route) => {
      const app = Fastify().get('/events', (request, reply) => {
        reply.hijack()
        return route(request.raw, reply.raw)
      })
      await app.ready()
      return app.routing
    },
  ],
])('in %s,', (_, host) => {
  test('serveSse passes', () => checkEndpoint((bus) => host((req, res) => serveSse(bus, req, res)), seeded))

  test('a hand-written route passes', () => checkEndpoint((bus) => host(nodeRoute()(bus)), seeded))

  test('a route that loses Last-Event-ID fails', async () => {
    const route = (bus: EventBus) =>
      host((req, res) => {
        delete req.headers['last-event-id']
        return serveSse(bus, req, res)
      })
    expect(await failureOf(checkEndpoint(route, { ...seeded, endOnFailure: true }))).toMatchObject({
      code: 'silent_gap',
    })
  })
})

describe('a Node handler fails if it', () => {
  const once = { ...seeded, endOnFailure: true }

  test('lets compression hold its events back', async () => {
    const app = (bus: EventBus) =>
      express()
        .use(compression())
        .get('/events', (req, res) => nodeRoute()(bus)(req, Object.assign(res, { flush() {} })))
    expect(await failureOf(checkEndpoint(app, { ...once, timeout: 300 }))).toMatchObject({ code: 'hung' })
  })

  test('labels a stale snapshot with the head after an await', async () => {
    const check = checkEndpoint(
      (bus) => async (req, res) => {
        if (!req.headers['last-event-id']) {
          const count = bus.lastEventId
          await 'the database'
          req.headers['last-event-id'] = `${bus.lastEventId}`
          res.writeHead(200, SSE_HEADERS).write(`id: ${bus.lastEventId}\nevent: snapshot\ndata: ${count}\n\n`)
        }
        await serveSse(bus, req, res)
      },
      { ...once, state: counter },
    )
    expect(await failureOf(check)).toMatchObject({ code: 'altered' })
  })

  test('has no such route', () =>
    expect(checkEndpoint(() => express(), once)).rejects.toThrow(
      'bad_response: the server responded with 404',
    ))

  test.each([false, true])('throws, with the headers sent: %s', async (sendsHeaders) => {
    const cause = new Error('no database')
    const check = checkEndpoint(
      () => async (_req, res) => {
        if (sendsHeaders) res.writeHead(200, SSE_HEADERS).flushHeaders()
        await new Promise(setImmediate)
        throw cause
      },
      once,
    )
    expect(await failureOf(check)).toMatchObject({ code: 'subject_threw', cause })
  })

  test('never responds', async () => {
    const check = checkEndpoint(() => (_req, _res) => {}, { ...once, timeout: 50 })
    expect(await failureOf(check)).toMatchObject({ code: 'hung' })
  })

  test('does not declare its parameters', () =>
    expect(checkEndpoint(() => () => undefined, once)).rejects.toThrow('declares (req, res)'))
})

test('a seed repeats the report of a Node handler', async () => {
  const check = () => failureOf(checkEndpoint(nodeRoute({ keepsLast: 4 }), seeded))
  expect((await check()).message).toBe((await check()).message)
})

test('one app may serve each new bus', () => {
  let current: EventBus
  const app = express().get('/events', (req, res) => serveSse(current, req, res))
  return checkEndpoint((bus) => {
    current = bus
    return app
  }, seeded)
})

test('a Node handler may configure its socket', () =>
  checkEndpoint(
    (bus) => (req, res) => {
      expectTypeOf(req).toEqualTypeOf<IncomingMessage>()
      expectTypeOf(res).toExtend<ServerResponse>()
      expectTypeOf(res).not.toBeAny()
      req.socket.setNoDelay(true).setKeepAlive(true).setTimeout(0)
      return serveSse(bus, req, res)
    },
    seeded,
  ))

describe('a fetch handler with more parameters passes if it', () => {
  test('is Hono’s', () =>
    checkEndpoint((bus) => new Hono().get('/events', ({ req }) => sseResponse(bus, req.raw)).fetch, seeded))

  test('needs an open bus for its first request', () => {
    let isFirst = true
    return checkEndpoint((bus) => {
      const mustBeOpen = isFirst
      isFirst = false
      return (request, _env?: unknown) => {
        if (mustBeOpen && !bus.publish({ type: 'joined' })) throw new Error('not published')
        return sseResponse(bus, request.clone())
      }
    }, seeded)
  })

  test('copies its request', () =>
    checkEndpoint(
      (bus) => (request, _env?: unknown, _context?: unknown) => {
        expectTypeOf(request).toEqualTypeOf<Request>()
        return sseResponse(bus, request.clone())
      },
      seeded,
    ))

  test('reads its request in a task that it does not await', () =>
    checkEndpoint(
      (bus) => (request, _env?: unknown) => {
        const { readable, writable } = new TransformStream()
        void (async () => {
          const headers = { 'last-event-id': request.headers.get('last-event-id') ?? '' }
          const { body } = sseResponse(bus, new Request(request.url, { headers, signal: request.signal }))
          await (body?.pipeTo(writable) ?? writable.close()).catch(() => {})
        })()
        return new Response(readable, { headers: SSE_HEADERS })
      },
      seeded,
    ))
})
