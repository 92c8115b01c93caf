import { describe, expect, it } from 'vitest'
import { serveSse } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { ended, heard } from '../../support/http/client.ts'
import { handle } from '../../support/http/fetch-handler.ts'
import { serve } from '../../support/http/server.ts'
import {
  type AnyBus,
  type CloseInfo,
  fakeClock,
  http2Open,
  makeBus,
  publishNotes,
  type SseOptions,
  serveBus,
} from '../../support/http/surfaces.ts'
import { until, within } from '../../support/until.ts'

describe.each([
  ['serveSse', (bus: AnyBus, options: SseOptions) => serveBus(bus, options, { http2: true })],
  [
    'toNodeHandler',
    (bus: AnyBus, options: SseOptions) =>
      handle((request) => sseResponse(bus, request, options), { http2: true }),
  ],
])('`maxDurationMs` over HTTP/2 (%s)', (_, start) => {
  it('ends a response, and leaves its session open for the next', async () => {
    const clock = fakeClock()
    const server = await start(makeBus(), { maxDurationMs: 200 })
    const first = await http2Open(server.port)
    await heard(first, (t) => t.cursors.length > 0)
    await clock.pass(180)
    await ended(first)
    const second = await http2Open(server.port, {}, first.session)
    await heard(second, (t) => t.cursors.length > 0)
    expect(first.session.closed).toBe(false)
  })

  it('ends the response of a client that does not read', async () => {
    const clock = fakeClock()
    const bus = makeBus()
    publishNotes(bus, 50, 'x'.repeat(65_536))
    const server = await start(bus, { maxDurationMs: 200, stallTimeoutMs: 0, from: 'earliest' })
    const client = await http2Open(server.port)
    client.stream.pause()
    // `toNodeHandler` gives the client another 500 ms after the body has failed.
    await clock.pass(200 + 500)
    await within((await server.exchange()).done, 'the handler to settle')
    expect(bus.subscriberCount).toBe(0)
    client.stream.resume()
  })
})

it('`onClose` is called for a client that left before `serveSse` was called', async () => {
  const closes: CloseInfo[] = []
  const server = await serve(async (req, res) => {
    await new Promise((resolve) => res.once('close', resolve))
    await serveSse(makeBus(), req, res, { onClose: (info) => closes.push(info) })
  })
  const client = server.connect()
  await server.exchange()
  client.leave()
  await until(() => closes.length > 0)
  expect(closes).toMatchObject([{ reason: 'disconnected', bytes: 0 }])
})
