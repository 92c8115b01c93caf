import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import * as http from 'node:http'
import * as https from 'node:https'
import { connect, type Socket } from 'node:net'
import { Writable } from 'node:stream'
import compression from 'compression'
import express from 'express'
import { describe, expect, it, vi } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { serveChannels, sseTransport, toNodeHandler } from '../../../src/server/node/index.ts'
import { ended, heard } from '../../support/http/client.ts'
import { serve, spyOnWrites } from '../../support/http/server.ts'
import { makeBus, publishNotes, serveBus } from '../../support/http/surfaces.ts'
import { bodyOf, describeWrites, listen } from '../../support/http/write-rules.ts'
import { hops, settle, until } from '../../support/until.ts'

describeWrites('over HTTP/1.1', async (listener, path) =>
  bodyOf(http.get({ ...(await listen(http.createServer(listener))), path })),
)

describeWrites('behind compression', async (listener, path) => {
  const app = express().use(compression()).use(listener)
  const headers = { 'Accept-Encoding': 'gzip' }
  return bodyOf(http.get({ ...(await listen(http.createServer(app))), path, headers }), 'gzip')
})

async function connectOverTls(listener: http.RequestListener, path: string) {
  // A pre-shared key needs no certificate.
  const psk = Buffer.alloc(32, 1)
  const server = https.createServer({ pskCallback: () => psk }, listener)
  const tls = { pskCallback: () => ({ psk, identity: 'test' }), checkServerIdentity: () => undefined }
  return bodyOf(https.get({ ...(await listen(server)), ...tls, path }))
}

describeWrites('over TLS', connectOverTls)

describe.each(['1.1', '1.0'] as const)('a response of HTTP/%s', (version) => {
  async function open(before?: (req: unknown, res: http.ServerResponse) => void) {
    const bus = makeBus()
    const server = await serveBus(bus, { heartbeatMs: 0 }, { before: before as never })
    const client = await server.open({ version })
    await heard(client, ({ cursors }) => cursors.length > 0)
    return { bus, client, res: (await server.exchange()).res as http.ServerResponse }
  }

  it('keeps the order of events and of what other code writes in the same tick', async () => {
    const { bus, client, res } = await open()
    for (const comment of ['first', 'second']) {
      publishNotes(bus, 1)
      await hops(5)
      res.write(`: ${comment}\n\n`)
    }
    publishNotes(bus, 1)
    await hops(5)
    res.end(': end\n\n')
    await ended(client)
    expect(client.transcript.said.slice(2)).toEqual([
      'e1:1 note',
      ': first',
      'e1:2 note',
      ': second',
      'e1:3 note',
      ': end',
    ])
  })

  it('keeps the framing of a head that was sent before', async () => {
    const { bus, client } = await open((_req, res) => {
      res.writeHead(200, { 'Content-Type': 'text/event-stream' }).flushHeaders()
    })
    expect(client.headers.has('transfer-encoding')).toBe(version === '1.1')
    publishNotes(bus, 2)
    await heard(client, ({ ids }) => ids.length === 2)
    bus.end()
    await ended(client)
    expect(client.transcript.ids).toEqual([1, 2])
  })

  it('goes through a `write` that is wrapped later', async () => {
    const { bus, client, res } = await open()
    const writes = spyOnWrites(res)
    publishNotes(bus, 1)
    await heard(client, ({ ids }) => ids.length === 1)
    expect(writes).toEqual([expect.stringContaining('id: e1:1')])
  })

  it('calls an added `flush` after each write', async () => {
    const flush = vi.fn()
    const { bus, client } = await open((_req, res) => Object.assign(res, { flush }))
    flush.mockClear()
    publishNotes(bus, 1)
    await heard(client, ({ ids }) => ids.length === 1)
    expect(flush).toHaveBeenCalledOnce()
  })

  it('does not exceed a strict `Content-Length`', async () => {
    const { bus, client, res } = await open((_req, res) => {
      res.strictContentLength = true
      res.setHeader('Content-Length', 150)
    })
    publishNotes(bus, 5)
    await until(() => res.destroyed && client.closed)
    expect(client.transcript.ids).toEqual([])
  })

  it('has no body if its status allows none', async () => {
    const bus = makeBus()
    const before = (_req: unknown, res: unknown) => (res as http.ServerResponse).writeHead(204).flushHeaders()
    const client = await (await serveBus(bus, {}, { before })).open({ version })
    const bytesOfHead = client.socket.bytesRead
    publishNotes(bus, 1)
    await settle()
    bus.end()
    await until(() => bus.subscriberCount === 0)
    await settle()
    expect(client.socket.bytesRead).toBe(bytesOfHead)
  })
})

/** A fetch handler whose bodies stay open. */
function openBodies() {
  const bodies: ReadableStreamDefaultController<Uint8Array>[] = []
  const handler = () => new Response(new ReadableStream({ start: (body) => void bodies.push(body) }))
  const send = (text: string) => {
    for (const body of bodies) body.enqueue(Buffer.from(text))
  }
  return { handler, send }
}

describe('a chunked response', () => {
  async function open() {
    const { handler, send } = openBodies()
    const server = await serve(toNodeHandler(handler))
    const client = await server.open()
    send(': first\n\n')
    await heard(client, ({ comments }) => comments.length === 1)
    return { client, send, res: (await server.exchange()).res as http.ServerResponse }
  }

  // Fails if a version of Node.js is no longer recognized, which would silently cost speed.
  it('does not end at an empty chunk', async () => {
    const { client, send } = await open()
    send('')
    send(': second\n\n')
    await heard(client, ({ comments }) => comments.length === 2)
    expect(client.ended).toBe(false)
  })

  it('keeps its order while other code has corked it', async () => {
    const { client, send, res } = await open()
    res.cork()
    res.write(': second\n\n')
    send(': third\n\n')
    await settle()
    res.uncork()
    await heard(client, ({ comments }) => comments.length === 3)
    expect(client.transcript.comments).toEqual(['first', 'second', 'third'])
  })
})

it('calls a wrapped `write` of a resumable response in the async context of its request', async () => {
  const user = new AsyncLocalStorage<string | undefined>()
  const { handler, send } = openBodies()
  const route = toNodeHandler(resumable(handler))
  const seen: unknown[] = []
  const server = await serve((req, res) => {
    const write = res.write.bind(res)
    res.write = (chunk) => {
      if (`${Buffer.from(chunk)}`.includes('news')) seen.push([req.url, user.getStore()])
      return write(chunk)
    }
    return user.run(req.url, route, req, res)
  })
  for (const path of ['/a', '/b']) {
    const headers = { 'Idempotency-Key': path.slice(1), 'Resumable-Run': 'start 0123456789abcdef' }
    await server.open({ path, headers })
  }
  send(': news\n\n')
  await until(() => seen.length === 2)
  expect(seen).toEqual([
    ['/a', '/a'],
    ['/b', '/b'],
  ])
})

describe('responses that write in the same tick, and end before that has left', () => {
  /** Each returns a function that sends a last chunk, and one that ends the response. */
  const servers = {
    toNodeHandler(req: http.IncomingMessage, res: http.ServerResponse) {
      const { readable, writable } = new TransformStream()
      const writer = writable.getWriter()
      void writer.write(Buffer.from('first'))
      void toNodeHandler(() => new Response(readable))(req, res)
      return [() => writer.write(Buffer.from('last')), () => writer.close()]
    },
    sseTransport(req: http.IncomingMessage, res: http.ServerResponse) {
      const transport = sseTransport(req, res)
      return [() => transport.send('last'), () => transport.close()]
    },
  }

  // With TLS, a write is always asynchronous, and `finish` inherits its context.
  it.each(Object.entries(servers))('finish in their own async context (%s)', async (_name, respond) => {
    const user = new AsyncLocalStorage<string | undefined>()
    const seen: Record<string, unknown> = {}
    const ends: (() => unknown)[] = []
    const listener: http.RequestListener = (req, res) => {
      res.on('finish', () => Object.assign(seen, { [`${req.url}`]: user.getStore() }))
      const steps = user.run(req.url, respond, req, res)
      ends.push(async () => {
        for (const step of steps) {
          void user.run(req.url, step)
          await new Promise((resolve) => process.nextTick(resolve))
        }
      })
    }
    for (const path of ['/a', '/b']) await once(await connectOverTls(listener, path), 'data')
    await Promise.all(ends.map((end) => end()))
    await until(() => Object.keys(seen).length === 2)
    expect(seen).toEqual({ '/a': '/a', '/b': '/b' })
  })
})

it('gives bytes to a socket that ignores encodings, as those of serverless adapters do', async () => {
  const bus = makeBus()
  let text = ''
  const socket = new Writable({
    decodeStrings: false,
    write(chunk, _encoding, done) {
      text += chunk
      done()
    },
  }) as Socket
  const req = Object.assign(new http.IncomingMessage(socket), {
    method: 'GET',
    url: '/?channels=[["a"],["b"]]',
  })
  const res = new http.ServerResponse(req)
  res.assignSocket(socket)
  const done = serveChannels(() => ({ bus }), req, res)
  await until(() => bus.subscriberCount === 2)
  publishNotes(bus, 1, '日本')
  await until(() => text.includes('event: note'))
  socket.destroy()
  await done
  expect(text).toContain('日本')
})

it('sends the head of a pipelined transport before what is sent when it gets its socket', async () => {
  const server = await serve(async (req, res) => {
    if (req.url === '/first') return until(() => server.exchanges.length === 2).then(() => res.end())
    const transport = sseTransport(req, res)
    void transport.send('one')
    res.once('socket', () => transport.send('two'))
    return transport.closed
  })
  let text = ''
  const socket = connect(server.port, '127.0.0.1').on('data', (chunk) => {
    text += chunk
  })
  socket.write(['/first', '/'].map((path) => `GET ${path} HTTP/1.1\r\nHost: test\r\n\r\n`).join(''))
  await until(() => text.includes('"one"') && text.includes('"two"'))
  socket.destroy()
  expect(text).toMatch(/event-stream.*"one".*"two"/s)
})
