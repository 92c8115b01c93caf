/** No cache may reuse a response of this package for another user, cursor or run. */

import { describe, expect, onTestFinished, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { resumable } from '../../src/integrations/fetch/index.ts'
import { channelsResponse, sseResponse, sseTransport } from '../../src/server/web/index.ts'
import { scene } from '../support/acp/bridge.ts'
import { command, MARK } from '../support/fetch/requests.ts'
import { makeBus, serveBus } from '../support/http/surfaces.ts'

const get = (headers = {}, query = '') => new Request(`http://host/${query}`, { headers })
const channels = (query: string) => channelsResponse(() => ({ bus: new EventBus() }), get({}, query))

function expectPrivate(response: Response, status: number, selecting: string[]): void {
  onTestFinished(() => void (response.body?.locked || response.body?.cancel()))
  expect([response.status, response.headers.get('cache-control')]).toEqual([
    status,
    'private, no-store, no-transform',
  ])
  expect(response.headers.get('vary')?.split(', ')).toEqual(expect.arrayContaining(['Origin', ...selecting]))
}

test('streams, polls, channels and transports are private, also without a body and on an error', async () => {
  const ended = new EventBus()
  ended.end()
  const responses: [number, Response][] = [
    [200, sseResponse(new EventBus(), get())],
    [200, sseResponse(new EventBus(), get({ 'sse-poll': '0' }))],
    [204, sseResponse(ended, get({ 'last-event-id': `${ended.lastEventId}` }))],
    [400, sseResponse(new EventBus(), get({}, '?size=x'), { maxQueuedParam: 'size' })],
    [200, await channels('?channels=[["a"]]')],
    [400, await channels('')],
    [200, sseTransport(get()).response],
  ]
  for (const [status, response] of responses)
    expectPrivate(response, status, ['Last-Event-ID', 'SSE-Poll', 'SSE-Ephemeral'])
})

test('the responses of resumable are private', async () => {
  const route = resumable(() => new Response('text'))
  const keyed = (headers: object) => route(get({ 'idempotency-key': 'k', ...headers }))
  const first = await keyed(command('start'))
  const responses: [number, Response][] = [
    [200, first],
    [206, await keyed({ ...command('resume', MARK, first), range: 'bytes=1-' })],
    [204, await keyed(command('stop', MARK, first))],
    [400, await keyed({ 'resumable-run': 'nonsense' })],
    [204, await route.replay(get(), 'none')],
  ]
  for (const [status, response] of responses)
    expectPrivate(response, status, ['Idempotency-Key', 'Resumable-Run', 'Range'])
})

test('the responses of an ACP bridge are private', async () => {
  const bridge = scene()
  const connection = await bridge.initialize()
  const responses: [number, Response][] = [
    [200, await bridge.postInitialize()],
    [200, (await connection.get()).response],
    [404, await bridge.request('GET', { accept: 'text/event-stream', 'acp-connection-id': 'stale' })],
    [202, await bridge.request('DELETE', { 'acp-connection-id': connection.id })],
  ]
  for (const [status, response] of responses)
    expectPrivate(response, status, ['Last-Event-ID', 'Acp-Connection-Id', 'Acp-Session-Id'])
})

describe("a route's own headers", () => {
  const VARY = 'origin, Cookie, Last-Event-ID, SSE-Poll, SSE-Ephemeral'

  test('replace Cache-Control, and add to Vary', async () => {
    const headers = { 'Cache-Control': 'public, s-maxage=5', Vary: 'origin, Cookie' }
    const response = sseResponse(new EventBus(), get(), { headers })
    await response.body?.cancel()
    expect([response.headers.get('cache-control'), response.headers.get('vary')]).toEqual([
      'public, s-maxage=5',
      VARY,
    ])
  })

  test('keep the Vary of middleware', async () => {
    const server = await serveBus(
      makeBus(),
      {},
      { before: (_, res) => res.setHeader('vary', 'origin, Cookie') },
    )
    expect((await server.open()).headers.get('vary')).toBe(VARY)
  })
})
