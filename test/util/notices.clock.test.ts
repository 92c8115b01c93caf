/** Mistakes that change no behavior, and are printed with their remedy. */

import type { ServerResponse } from 'node:http'
import { afterEach, describe, expect, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { resumable, resumingFetch } from '../../src/integrations/fetch/index.ts'
import { type NodeRequest, type NodeResponse, serveSse, toNodeHandler } from '../../src/server/node/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { formatSseFields } from '../../src/wire/sse/index.ts'
import { useConsole } from '../support/console.ts'
import { serve } from '../support/http/server.ts'
import { http2Open } from '../support/http/surfaces.ts'
import { assertNoNotice } from '../support/notices.ts'

const printed = useConsole()
// Keeps the check of the examples in step with the wording.
afterEach(() => {
  for (const line of printed) expect(() => assertNoNotice(line)).toThrow()
})
const STREAM = { 'content-type': 'text/event-stream' }

describe('headers that were sent early', () => {
  type Route = (req: NodeRequest, res: NodeResponse) => Promise<void>

  function endedBus() {
    const bus = new EventBus()
    bus.publish({ type: 'done' })
    bus.end()
    return bus
  }

  async function requestTwice(
    route: Route,
    cursor: string,
    send: (url: string, init: RequestInit) => Promise<Response> = fetch,
  ) {
    const server = await serve((req, res) => {
      ;(res as ServerResponse).writeHead(200, STREAM).flushHeaders()
      return route(req, res)
    })
    for (const _ of [1, 2]) await (await send(server.url(), { headers: { 'last-event-id': cursor } })).text()
  }

  describe.each<[string, Route]>([
    ['serveSse', (req, res) => serveSse(endedBus(), req, res)],
    ['toNodeHandler', toNodeHandler((request) => sseResponse(endedBus(), request))],
  ])('before %s', (_, route) => {
    test('are reported once if a 204 is lost', async () => {
      await requestTwice(route, '1')
      expect(printed).toEqual([expect.stringMatching(/Remove res.flushHeaders.*status 204/)])
    })

    test('are not reported for a stream that works', async () => {
      await requestTwice(route, '0')
      expect(printed).toEqual([])
    })
  })

  test('are reported for a stream that has lost its content type', async () => {
    const server = await serve((req, res) => {
      ;(res as ServerResponse).flushHeaders()
      return serveSse(endedBus(), req, res)
    })
    await (await fetch(server.url('/?lastEventId=0'))).text()
    expect(printed).toEqual([expect.stringContaining('status 200')])
  })

  test.each([
    [STREAM, 0],
    [{}, 1],
  ])('with %o are reported %i times over HTTP/2', async (headers, count) => {
    const server = await serve(
      (req, res) => {
        ;(res as ServerResponse).writeHead(200, headers)
        return serveSse(endedBus(), req, res)
      },
      { http2: true },
    )
    await http2Open(server.port, { headers: { 'last-event-id': '0' } })
    expect(printed).toHaveLength(count)
  })

  test('are reported for a resumable stream', async () => {
    await requestTwice(
      toNodeHandler(resumable(() => new Response('data: 1\n\n', { headers: STREAM }))),
      '0',
      (url) => resumingFetch()(url, { method: 'POST' }),
    )
    expect(printed).toEqual([expect.stringContaining('flushHeaders')])
  })

  test('are not reported if other middleware has ended the response', async () => {
    const route: Route = (req, res) =>
      toNodeHandler(() => {
        res.end()
        return new Response(null, { status: 401 })
      })(req, res)
    await requestTwice(route, '0')
    expect(printed).toEqual([])
  })
})

test('a cursor that is ignored beside an unknown option is reported once', () => {
  const bus = new EventBus()
  const subscribe = (options: object) => bus.subscribe(options)
  for (const options of [
    { id: 0 },
    { id: 0, epoch: bus.epoch, tenant: 'a' },
    { id: 7, lastEventId: 0, tenant: 'a' },
  ])
    subscribe(options)
  expect(printed).toEqual([])
  for (const tenant of ['a', 'b']) subscribe({ id: 0, tenant })
  expect(printed).toEqual([expect.stringContaining('pass it as lastEventId')])
})

test.each([
  ['data', {}],
  ['data', [{}]],
  ['data', new Map()],
  ['event', {}],
  ['id', {}],
])('the SSE field %s is reported once with %o', (name, value) => {
  for (const text of ['[object Object]', new URL('http://localhost/'), [1, 2]])
    formatSseFields({ [name]: text })
  expect(printed).toEqual([])
  for (const _ of [1, 2]) expect(formatSseFields({ [name]: value })).toBe(`${name}: ${value}\n\n`)
  expect(printed).toEqual([expect.stringContaining('JSON.stringify')])
})
