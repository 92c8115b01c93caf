import { once } from 'node:events'
import { createServer, get, type IncomingMessage, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import compression from 'compression'
import express from 'express'
import Fastify from 'fastify'
import { Hono } from 'hono'
import Koa from 'koa'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus, connectChannels } from '../../../src/client/index.ts'
import { BusRegistry, EventBus } from '../../../src/index.ts'
import { type ServeChannelsOptions, serveChannels } from '../../../src/server/node/index.ts'
import { channelsResponse } from '../../../src/server/web/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Recording } from '../../support/http/channels.ts'
import { until, within } from '../../support/until.ts'

let rooms: BusRegistry
const resolve = vi.fn((name: string) => ({ bus: rooms.get(name) }))
beforeEach(() => {
  rooms = new BusRegistry({ idleMs: 0 })
  resolve.mockClear()
})

async function listen(handler: RequestListener) {
  const server = createServer(handler).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close().closeAllConnections())
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/events` }
}

const serve = (options: ServeChannelsOptions = {}) =>
  listen((req, res) => void serveChannels(resolve, req, res, options))
const query = (list: unknown) => `?channels=${encodeURIComponent(JSON.stringify(list))}`

/** A client that has the head of the response, and reads nothing yet. */
async function openUnread(url: string): Promise<IncomingMessage> {
  const request = get(url).on('error', () => {})
  onTestFinished(() => void request.destroy())
  const [response] = await once(request, 'response')
  return response.on('error', () => {})
}

const FRAMEWORKS: Record<string, () => RequestListener | Promise<RequestListener>> = {
  'node:http': () => (req, res) => void serveChannels(resolve, req, res),
  'Express with compression and a JSON parser': () =>
    express()
      .use(compression(), express.json())
      .all('/events', (req, res) => serveChannels(resolve, req, res)),
  'Express with a text parser': () =>
    express()
      .use(express.text())
      .all('/events', (req, res) => serveChannels(resolve, req, res)),
  async Fastify() {
    const app = Fastify().all('/events', (request, reply) => {
      reply.hijack()
      return serveChannels(resolve, Object.assign(request.raw, { body: request.body }), reply.raw)
    })
    await app.ready()
    return app.routing
  },
  Koa: () =>
    new Koa()
      .use((ctx) => {
        ctx.respond = false
        return serveChannels(resolve, ctx.req, ctx.res)
      })
      .callback(),
  Hono: () =>
    getRequestListener(new Hono().all('/events', (c) => channelsResponse(resolve, c.req.raw)).fetch, {
      overrideGlobalObjects: false,
    }),
}

describe.each(Object.keys(FRAMEWORKS))('on %s', (framework) => {
  test.each([3, 1000])('%i channels resume, go live and are released', async (count) => {
    const { url } = await listen((await FRAMEWORKS[framework]?.()) as RequestListener)
    const names = range(1, count).map((n) => `room:${n}`)
    for (const name of names) rooms.get(name).publish({ type: 'said', data: name })
    const events = connectChannels(url)
    const readers = names.map((name) => new Recording(connectBus(events.channel(name), { lastEventId: 0 })))
    await until(() => rooms.stats().subscribers === count)
    for (const name of names) rooms.get(name).publish({ type: 'said', data: name })
    await until(() => readers.every(({ data }) => data.length === 2))
    expect(readers.map(({ data }) => data)).toEqual(names.map((name) => [name, name]))
    events.close()
    await until(() => rooms.stats().subscribers === 0)
  })
})

describe('a bad request', () => {
  const post = (body: string) => ({ method: 'POST', body })
  test.each<readonly [string, RequestInit, number, string]>([
    ['', {}, 400, 'invalid_channels'],
    ['?channels=%ff', {}, 400, 'invalid_channels'],
    ...[[], {}, ['a'], [['']], [[1]], [['a', 1]], [['a', '', 'yes']], [['x'.repeat(1025)]], [null]].map(
      (list) => [query(list), {}, 400, 'invalid_channels'] as const,
    ),
    ['', post(''), 400, 'invalid_channels'],
    ['', post('['.repeat(500_000)), 400, 'invalid_channels'],
    ['', post(JSON.stringify(Array(1001).fill(['a']))), 400, 'too_many_channels'],
    ['', post(' '.repeat(2 ** 20 + 1)), 413, 'request_too_large'],
  ])('%# is refused with a reason before anything is resolved', async (search, init, status, code) => {
    const { url } = await serve({ headers: { 'access-control-allow-origin': '*' } })
    const response = await fetch(url + search, init)
    expect([response.status, await response.json()]).toEqual([status, { code, error: expect.any(String) }])
    expect(response.headers.get('access-control-allow-origin')).toBe('*')
    expect(resolve).not.toHaveBeenCalled()
  })

  test('with an invalid cursor resyncs that channel only', async () => {
    const events = connectChannels((await serve()).url)
    const [bad, good] = ['nonsense'.repeat(10_000), 0].map(
      (lastEventId) => new Recording(connectBus(events.channel('a'), { lastEventId })),
    )
    await until(() => bad?.frames.length === 1 && good?.frames.length === 1)
    expect([bad?.frames[0]?.data, good?.shown]).toMatchObject([
      { reason: 'invalid_cursor' },
      ['replay_complete'],
    ])
  })
})

test.each([
  ['resolve', undefined, {}],
  ['maxChannels', resolve, { maxChannels: 0 }],
  ['filter', resolve, { filter: () => false }],
])('an invalid %s is an error that names it', async (name, resolver, options) => {
  const request = new Request(`http://localhost/${query([['a']])}`)
  await expect(channelsResponse(resolver as never, request, options as never)).rejects.toThrow(name)
})

test.each([
  ['HEAD', 200],
  ['OPTIONS', 204],
])('%s resolves nothing', async (method, status) => {
  const response = await fetch((await serve()).url, { method })
  expect([response.status, resolve.mock.calls.length]).toEqual([status, 0])
})

test('a flooded channel does not delay the others until it is done', async () => {
  const { url } = await serve()
  const response = await openUnread(url + query([['flooded'], ['quiet']]))
  for (const _ of range(1, 4000)) rooms.get('flooded').publish({ type: 'noise', data: 'x'.repeat(10_000) })
  rooms.get('quiet').publish({ type: 'whisper' })
  let text = ''
  for await (const chunk of response) {
    text += chunk
    if (text.includes('whisper')) break
  }
  expect(text.length).toBeLessThan(1_000_000)
})

test('an event is serialized once for all channels, streams and clients', async () => {
  const { url } = await serve()
  const readers = range(1, 3).flatMap((client) => {
    const events = connectChannels(url)
    for (const n of range(1, client)) new Recording(connectBus(events.channel(`other:${n}`)))
    return new Recording(connectBus(events.channel('a')))
  })
  await until(() => rooms.get('a').subscriberCount === 3)
  const toJSON = vi.fn(() => 'text')
  rooms.get('a').publish({ type: 'said', data: { toJSON } })
  await until(() => readers.every(({ data }) => data[0] === 'text'))
  expect(toJSON).toHaveBeenCalledOnce()
})

test('closing the buses lets the server close, even with a client that reads nothing', async () => {
  const { url, server } = await serve()
  await openUnread(url + query([['a'], ['b']]))
  for (const _ of range(1, 200)) rooms.get('a').publish({ type: 'noise', data: 'x'.repeat(100_000) })
  await rooms.close()
  await within(once(server.close(), 'close'), 'the server to close')
  expect(server.listening).toBe(false)
})

test('a client that leaves before its channel is resolved is never subscribed', async () => {
  const onOpen = vi.fn()
  let finishResolving = () => {}
  const resolving = new Promise<void>((resolve) => {
    finishResolving = resolve
  })
  let served: Promise<void> | undefined
  const { url } = await listen((req, res) => {
    served = serveChannels((name) => resolving.then(() => ({ bus: rooms.get(name), onOpen })), req, res)
  })
  ;(await openUnread(url + query([['a']]))).destroy()
  await served
  finishResolving()
  await until(() => rooms.size === 1)
  expect([rooms.stats().subscribers, onOpen.mock.calls.length]).toEqual([0, 0])
})

test.each(['onOpen', 'onClose'])('an async %s that rejects is reported', async (name) => {
  const onDiagnostic = vi.fn()
  const error = new Error('broken')
  const source = { bus: new EventBus({ onDiagnostic }), [name]: () => Promise.reject(error) }
  const { url } = await listen((req, res) => void serveChannels(() => source, req, res))
  ;(await openUnread(url + query([['a']]))).destroy()
  await until(() => onDiagnostic.mock.calls.length > 0)
  expect(onDiagnostic).toHaveBeenCalledWith({ type: 'callback_error', error })
})

test('polls reuse their socket', async () => {
  const { url, server } = await serve()
  const onConnection = vi.fn()
  server.on('connection', onConnection)
  for (const _ of range(1, 3)) {
    const response = await openUnread(`${url + query([['a']])}&ssePoll=0`)
    expect((await response.toArray()).join('')).toMatch(/: poll done \d+\n\n$/)
  }
  expect(onConnection).toHaveBeenCalledOnce()
})
