import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import compression from 'compression'
import express from 'express'
import fastify from 'fastify'
import { Hono } from 'hono'
import Koa from 'koa'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { streamOf } from '../../support/fetch/wire.ts'
import { ended, heard, RawClient } from '../../support/http/client.ts'
import { makeBus, publishNotes, WebStream } from '../../support/http/surfaces.ts'
import { until, within } from '../../support/until.ts'

type Bus = ReturnType<typeof makeBus>

interface Framework {
  readonly name: string
  /** Starts an app whose `GET /events` is a stream of the bus. */
  start(bus: Bus): Promise<{ port: number; close(): Promise<unknown> }>
}

/** A connection that lingers keeps a server from closing for longer than any test waits. */
const keepAliveTimeout = 600_000

async function listening(server: Server) {
  server.keepAliveTimeout = keepAliveTimeout
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    server.closeAllConnections()
    server.close()
  })
  return {
    port: (server.address() as AddressInfo).port,
    close: () => new Promise<void>((resolve) => server.close(() => resolve())),
  }
}

const frameworks: Framework[] = [
  {
    name: 'Express 5',
    start: (bus) => {
      const app = express()
      app.get('/events', (req, res) => serveSse(bus, req, res))
      return listening(createServer(app))
    },
  },
  {
    name: 'Express 5 with compression',
    start: (bus) => {
      const app = express()
      app.use(compression({ threshold: 0 }))
      app.get('/events', (req, res) => serveSse(bus, req, res))
      return listening(createServer(app))
    },
  },
  {
    name: 'Fastify 5',
    start: async (bus) => {
      const app = fastify({ forceCloseConnections: false, keepAliveTimeout })
      app.get('/events', (request, reply) => serveSse(bus, request.raw, reply.hijack().raw))
      await app.listen({ port: 0, host: '127.0.0.1' })
      onTestFinished(() => app.server.closeAllConnections())
      return { port: (app.server.address() as AddressInfo).port, close: () => app.close() }
    },
  },
  {
    name: 'Koa 3',
    start: (bus) => {
      const app = new Koa()
      app.use(async (context, next) => {
        if (context.path !== '/events') return next()
        context.respond = false
        return serveSse(bus, context.req, context.res)
      })
      return listening(createServer(app.callback()))
    },
  },
  {
    name: 'Hono 4 behind toNodeHandler',
    start: (bus) => {
      const app = new Hono()
      app.get('/events', (context) => sseResponse(bus, context.req.raw))
      const handler = toNodeHandler((request) => app.fetch(request))
      return listening(createServer(handler as (req: IncomingMessage, res: ServerResponse) => void))
    },
  },
]

describe.each(frameworks)('$name', ({ start }) => {
  it('closes after `bus.close()`, without waiting for keep-alive connections', async () => {
    const bus = makeBus()
    const { port, close } = await start(bus)
    const clients = [1, 2, 3].map(
      () => new RawClient(port, { path: '/events', headers: { Connection: 'keep-alive' } }),
    )
    for (const client of clients) await heard(client, (t) => t.cursors.length > 0)
    bus.close()
    await within(close(), 'the app to close')
    for (const client of clients) await ended(client)
  })
})

describe('Fastify 5', () => {
  it('keeps the headers that its plugins have set, where they are passed on', async () => {
    const bus = makeBus()
    const app = fastify()
    app.addHook('onRequest', async (_request, reply) => {
      reply.header('Access-Control-Allow-Origin', 'http://page.test').header('Set-Cookie', ['a=1', 'b=2'])
    })
    app.get('/events', (request, reply) => {
      reply.hijack()
      return serveSse(bus, request.raw, reply.raw, { headers: reply.getHeaders() })
    })
    await app.listen({ port: 0, host: '127.0.0.1' })
    onTestFinished(() => {
      app.server.closeAllConnections()
      return app.close()
    })
    const { port } = app.server.address() as AddressInfo
    const client = await new RawClient(port, { path: '/events' }).head()
    expect(client.status).toBe(200)
    expect(client.headers.get('access-control-allow-origin')).toBe('http://page.test')
    expect(client.headText.match(/^set-cookie: .*$/gim)).toHaveLength(2)
  })
})

describe('Express 5', () => {
  it('hands a bad option to its error handler, and the response is still unwritten', async () => {
    const app = express()
    app.get('/events', (req, res) => serveSse(makeBus(), req, res, { heartbeatMs: -1 }))
    const failures: unknown[] = []
    app.use((error: unknown, _req: express.Request, res: express.Response, _next: express.NextFunction) => {
      failures.push(error)
      res.status(500).end()
    })
    const { port } = await listening(createServer(app))
    const client = await new RawClient(port, { path: '/events' }).head()
    expect(client.status).toBe(500)
    expect(failures).toMatchObject([{ name: 'RangeError' }])
  })

  it('with compression that ignores no-transform still gets each event at once', async () => {
    const bus = makeBus()
    const app = express()
    app.use(compression({ threshold: 0, filter: () => true }))
    app.get('/events', (req, res) => serveSse(bus, req, res, { headers: { 'Cache-Control': 'no-cache' } }))
    const { port } = await listening(createServer(app))
    const response = await fetch(`http://127.0.0.1:${port}/events`, {
      headers: { 'Accept-Encoding': 'gzip' },
    })
    expect(response.headers.get('content-encoding')).toBe('gzip')
    const stream = new WebStream(response)
    await heard(stream, (t) => t.cursors.length > 0)
    for (let n = 1; n <= 3; n++) {
      publishNotes(bus, 1)
      await heard(stream, (t) => t.ids.length === n)
    }
    bus.close()
    await ended(stream)
  })
})

it('`toNodeHandler` adds no `drain` listener per write, which compression would never remove', async () => {
  const onWarning = vi.fn()
  process.on('warning', onWarning)
  onTestFinished(() => void process.off('warning', onWarning))
  const chunk = 'x'.repeat(100_000)
  const app = express()
  app.use(compression({ filter: () => true }))
  app.use(toNodeHandler(() => new Response(streamOf(Array(20).fill(chunk)))))
  const { port } = await listening(createServer(app))
  const response = await fetch(`http://127.0.0.1:${port}/`, { headers: { 'Accept-Encoding': 'gzip' } })
  expect(response.headers.get('content-encoding')).toBe('gzip')
  expect((await response.text()).length).toBe(20 * chunk.length)
  expect(onWarning).not.toHaveBeenCalled()
})

describe('Hono 4', () => {
  it('serves a stream from its own fetch', async () => {
    const bus = makeBus()
    publishNotes(bus, 2)
    const app = new Hono()
    app.use(async (context, next) => {
      await next()
      context.header('X-Middleware', 'ran')
    })
    app.get('/events', (context) => sseResponse(bus, context.req.raw))
    const response = await app.fetch(new Request('http://host/events', { headers: { 'Last-Event-ID': '0' } }))
    const stream = new WebStream(response)
    await heard(stream, (t) => t.control('replay_complete').length > 0)
    expect(stream.headers.get('x-middleware')).toBe('ran')
    expect(stream.transcript.ids).toEqual([1, 2])
    stream.leave()
    await until(() => bus.subscriberCount === 0)
  })
})
