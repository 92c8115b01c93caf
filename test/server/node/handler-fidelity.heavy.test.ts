import { once } from 'node:events'
import http2 from 'node:http2'
import type { AddressInfo } from 'node:net'
import consumers from 'node:stream/consumers'
import zlib from 'node:zlib'
import express from 'express'
import { expect, onTestFinished, test } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { toNodeHandler } from '../../../src/server/node/index.ts'
import { handle, textOf } from '../../support/http/fetch-handler.ts'
import { serve, type TestServer } from '../../support/http/server.ts'

const urlOf = ({ port }: TestServer) => `http://127.0.0.1:${port}/`

test.each([
  ['host/admin?', '/public', 400],
  ['host\\admin#', '/public', 400],
  ['user@host', '/public', 400],
  ['host', '/public/../admin', 400],
  ['host', '/public/%2E./admin', 400],
  ['host', '/public\\..\\admin', '/public%5C..%5Cadmin'],
  ['[::1]:80', '/public?to=/../', '/public'],
  ['', '/public', '/public'],
])('the handler sees the path that middleware saw: Host %s, %s', async (host, path, expected) => {
  const server = await handle((request) => new Response(new URL(request.url).pathname))
  const { client, text } = await textOf(server, { path, headers: [['Host', host]] })
  expect(text || client.status).toBe(expected)
})

test.each(['tag=a&tag=b', 'tag[]=a', 'user[name]=Änn&user[ids]=1&user[ids]=2', 'rows[0][a]=1&rows[1][a]='])(
  'a parsed form keeps its fields, under headers that describe it: %s',
  async (form) => {
    const echo = toNodeHandler(({ body, headers }) => new Response(body, { headers }))
    const server = await serve(express().use(express.urlencoded({ extended: true }), echo) as never, {
      readsBody: true,
    })
    const response = await fetch(urlOf(server), {
      method: 'POST',
      headers: { 'content-type': 'application/x-www-form-urlencoded', 'content-encoding': 'gzip' },
      body: new Uint8Array(zlib.gzipSync(form)),
    })
    expect(decodeURIComponent(await response.text())).toBe(form)
  },
)

const ENCODED = {
  gzip: zlib.gzipSync('hello'),
  br: zlib.brotliCompressSync('hello'),
  zstd: Buffer.from('28b52ffd200529000068656c6c6f', 'hex'),
  unknown: Buffer.from('olleh'),
}

test.each(Object.entries(ENCODED))(
  'a proxied response keeps Content-Encoding only if it is still encoded: %s',
  async (coding, body) => {
    const upstream = await handle(
      () => new Response(new Uint8Array(body), { headers: { 'content-encoding': coding } }),
    )
    const direct = await (await fetch(urlOf(upstream))).text()
    const proxy = () => fetch(urlOf(upstream))
    const request = new Request('http://host/', { headers: { 'idempotency-key': 'k' } })
    for (const response of [await fetch(urlOf(await handle(proxy))), await resumable(proxy)(request)]) {
      expect([await response.text(), response.headers.get('content-encoding')]).toEqual([
        direct,
        direct === 'hello' ? null : coding,
      ])
    }
  },
)

test('a handler may reuse its buffer', async () => {
  const buffer = new Uint8Array(2)
  let next = 48
  const pull = (body: ReadableStreamDefaultController) =>
    next < 51 ? body.enqueue(buffer.fill(next++)) : body.close()
  const server = await handle(() => new Response(new ReadableStream({ pull }, { highWaterMark: 0 })))
  expect((await textOf(server)).text).toBe('001122')
})

test('a client receives the 413 for a body that it is still sending', async () => {
  const server = await handle(resumable(() => new Response('ok'), { maxRequestBytes: 1000 }))
  const blob = new Blob([new Uint8Array(8_000_000)])
  for (const body of [blob, blob.stream()]) {
    const init = { method: 'POST', headers: { 'idempotency-key': 'k' }, body, duplex: 'half' }
    expect(await (await fetch(urlOf(server), init)).json()).toMatchObject({ code: 'request_too_large' })
  }
})

test('a parsed HTTP/2 body needs no Content-Length', async () => {
  const echo = toNodeHandler(async (request) => new Response(await request.text()))
  const server = http2.createServer((req, res) => {
    req.resume().on('end', () => echo(Object.assign(req, { body: { a: 1 } }), res))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const session = http2.connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  onTestFinished(() => {
    session.destroy()
    server.close()
  })
  expect(await consumers.text(session.request({ ':method': 'POST' }).end('{"a":1}'))).toBe('{"a":1}')
})

test.each([
  ['question', 'TypeError'],
  ['', ''],
])('a body that middleware has consumed is not passed on as empty: %j', async (body, expected) => {
  const echo = toNodeHandler(async (request) => new Response(await request.text().catch(({ name }) => name)))
  const app = express().use((req, _, next) => req.resume().on('end', next), echo)
  const server = await serve(app as never, { readsBody: true })
  expect(await (await fetch(urlOf(server), { method: 'POST', body })).text()).toBe(expected)
})

test.each([
  ['JSON', express.json({ strict: false })],
  ['text', express.text({ type: '*/*' })],
])('a JSON string keeps its quotes behind a %s parser', async (_, parser) => {
  const echo = toNodeHandler(({ body }) => new Response(body))
  const server = await serve(express().use(parser, echo) as never, { readsBody: true })
  for (const body of ['"123"', '""', '"ä\\n"', '{"a":1}']) {
    const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
    expect(await (await fetch(urlOf(server), init)).text()).toBe(body)
  }
})

test('a response keeps the headers that CORS middleware has exposed, and its Vary', async () => {
  const route = resumable(() => new Response('ok', { headers: { vary: 'Accept, Origin' } }))
  const app = express().use((_, res, next) => {
    res.set({ 'access-control-expose-headers': 'x-chat-id', vary: 'Origin, Cookie' })
    next()
  })
  const server = await serve(app.use(toNodeHandler(route)) as never, { readsBody: true })
  const response = await resumingFetch()(urlOf(server), { method: 'POST' })
  expect(await response.text()).toBe('ok')
  expect(response.headers.get('access-control-expose-headers')).toBe('x-chat-id, resumable-run')
  expect(response.headers.get('vary')).toBe('Origin, Cookie, Accept')
})
