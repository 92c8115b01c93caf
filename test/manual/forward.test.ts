/** The forwarding route of docs/production/hosts.md, between real servers. */

import { once } from 'node:events'
import { Agent, createServer, type IncomingMessage, request } from 'node:http'
import { gzipSync } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'
import { connectChannels, watchBus } from '../../src/client/index.ts'
import { EventBus } from '../../src/index.ts'
import { resumable, resumingFetch } from '../../src/integrations/fetch/index.ts'
import { toNodeHandler } from '../../src/server/node/index.ts'
import { channelsResponse, sseResponse } from '../../src/server/web/index.ts'
import { scene } from '../support/acp/bridge.ts'
import { scripted, textReader } from '../support/fetch/answers.ts'
import { collect } from '../support/garbage.ts'
import { listen } from '../support/http/write-rules.ts'
import { evaluate, recipeFile } from '../support/manual/printed.ts'
import { until } from '../support/until.ts'

type Handler = (request: Request) => Response | Promise<Response>

async function deploy(handler: Handler) {
  const api = createServer(toNodeHandler(handler))
  const source = recipeFile('forward.ts').replace(':4000', `:${(await listen(api)).port}`)
  const { forward } = evaluate<{ forward(...args: unknown[]): Promise<Response> }>(source, {})
  const stop = new AbortController()
  const app = createServer(toNodeHandler((request) => forward(request, 'ada', stop.signal)))
  return { api, app, stop, url: `http://127.0.0.1:${(await listen(app)).port}/api` }
}

test.each(['stream', 'poll', 'channel'])('a %s resumes after a disconnect on either hop', async (kind) => {
  const bus = new EventBus()
  const { api, app, url } = await deploy((request) =>
    kind === 'channel'
      ? channelsResponse(() => ({ bus }), request, { retryMs: 10 })
      : sseResponse(bus, request, { retryMs: 10 }),
  )
  const seen: unknown[] = []
  const source = kind === 'channel' ? connectChannels(url).channel('one') : url
  const options = kind === 'poll' ? { longPolling: true } : {}
  const onReset = () => void seen.push('reset')
  onTestFinished(watchBus(source as string, { ...options, onReset, onEvent: ({ id }) => void seen.push(id) }))
  for (const [index, hop] of [app, api].entries()) {
    await until(() => seen.length === index + 1)
    hop.closeAllConnections()
    bus.publish({ type: 'tick' })
  }
  await expect.poll(() => seen).toEqual(['reset', 1, 2])
})

test('a response resumes after a disconnect on either hop, and stops', async () => {
  const { calls, handler } = scripted()
  const { api, app, url } = await deploy(resumable(handler))
  const send = resumingFetch()
  const reader = textReader(await send(url, { method: 'POST', body: 'question' }))
  for (const hop of [app, api]) {
    hop.closeAllConnections()
    calls[0]?.write('word')
    expect(await reader.next()).toBe('word')
  }
  await send.stop()
  await until(() => calls[0]?.request.signal.aborted === true)
  expect(calls).toHaveLength(1)
})

test("the API gets the headers of each protocol and the user's token, but no cookie", async () => {
  const { url } = await deploy((request) => Response.json(Object.fromEntries(request.headers)))
  const forwarded = {
    'acp-connection-id': 'c',
    'acp-session-id': 's',
    'sse-ephemeral': '1',
    'cache-control': 'no-cache',
    pragma: 'no-cache',
    origin: 'https://app',
  }
  const response = await fetch(url, { headers: { ...forwarded, cookie: 'a=b', authorization: 'Bearer bob' } })
  const received = await response.json()
  expect(received).toMatchObject({ ...forwarded, authorization: 'Bearer ada' })
  expect(received).not.toHaveProperty('cookie')
})

test('a response keeps its status and headers, and a redirect is not followed', async () => {
  const { url } = await deploy((request) => {
    if (request.url.endsWith('/moved')) return Response.redirect('http://127.0.0.1/internal', 307)
    if (request.url.endsWith('/private')) return new Response(null, { status: 401 })
    if (request.url.endsWith('/acp')) return scene().bridge.handleRequest(request)
    return new Response(gzipSync('text'), { headers: { 'content-encoding': 'gzip' } })
  })
  expect(await (await fetch(url)).text()).toBe('text')
  expect((await fetch(`${url}/moved`, { redirect: 'manual' })).status).toBe(307)
  expect((await fetch(`${url}/private`, { method: 'POST', body: 'question' })).status).toBe(401)
  expect((await fetch(`${url}/acp`)).headers.get('cache-control')).toContain('private')
})

test.each([413, 502])('an upload that gets an early %i does not block its connection', async (status) => {
  const { api, url } = await deploy(() => new Response('too large', { status: 413 }))
  if (status === 502) api.prependListener('request', (req) => req.socket.destroy())
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  onTestFinished(() => agent.destroy())
  async function send(method: string, body?: Buffer) {
    const sent = request(url, { agent, method }).end(body)
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    await once(response.resume(), 'end')
    return [response.statusCode, sent.socket]
  }
  const [first, socket] = await send('POST', Buffer.alloc(20e6))
  const [second, reused] = await send('GET')
  expect([first, second, reused === socket]).toEqual([status, status, true])
})

test('a shutdown ends the streams, and then responds with 502', async () => {
  const bus = new EventBus()
  const { stop, url } = await deploy((request) => sseResponse(bus, request))
  const response = await fetch(url)
  stop.abort()
  await expect(response.text()).rejects.toThrow()
  await until(() => bus.subscriberCount === 0)
  const { status, headers } = await fetch(url)
  expect([status, headers.get('connection')]).toEqual([502, 'close'])
})

test('a shutdown ends the streams after a garbage collection', async () => {
  const bus = new EventBus()
  const { stop, url } = await deploy((request) => sseResponse(bus, request))
  const bodies = [1, 2, 3].map(async () => (await fetch(url)).text().catch(() => 'ended'))
  await until(() => bus.subscriberCount === 3)
  await collect()
  stop.abort()
  expect(await Promise.all(bodies)).toEqual(['ended', 'ended', 'ended'])
})
