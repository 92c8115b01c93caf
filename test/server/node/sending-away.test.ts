/** The heavy file of this name adds HTTP/2, transports and `resumable`. */

import type { RequestListener } from 'node:http'
import { describe, expect, it } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { type ChannelSource, serveChannels, serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { ended } from '../../support/http/client.ts'
import { serve } from '../../support/http/server.ts'

type Options = Omit<ChannelSource, 'bus'>

const path = `/?channels=${encodeURIComponent('[["a"]]')}`
const POLL = { 'sse-poll': '0' }

const routes: Record<string, (bus: EventBus, options: Options) => RequestListener> = {
  serveSse: (bus, options) => (req, res) => serveSse(bus, req, res, options),
  'serveSse after a keep-alive header': (bus, options) => (req, res) =>
    serveSse(bus, req, res.setHeader('connection', 'keep-alive'), options),
  sseResponse: (bus, options) => toNodeHandler((request) => sseResponse(bus, request, options)),
  serveChannels: (bus, options) => (req, res) => serveChannels(() => ({ bus, ...options }), req, res),
}

const causes: Record<string, (bus: EventBus) => Options | undefined> = {
  'a failure': () => ({ snapshot: () => Promise.reject(new Error('down')) }),
  'an abort': () => ({ signal: AbortSignal.abort() }),
  'a request for a closed bus': (bus) => void bus.close(),
  'the subscriber limit': (bus) => void bus.subscribe(),
}

describe.each(Object.entries(routes))('the connection of %s', (_, route) => {
  async function isKept(prepare: (bus: EventBus) => Options | undefined, headers = {}): Promise<boolean> {
    const bus = new EventBus({ maxSubscribers: 1, onDiagnostic() {} })
    const server = await serve(route(bus, prepare(bus) ?? {}), { keepAliveTimeout: 600_000 })
    await ended(await server.open({ path, headers }))
    const { req, done } = await server.exchange()
    await done
    return req.socket.writable
  }

  it.each(Object.entries(causes))(
    'is closed after %s, so that the retry can reach another server',
    async (_, cause) => {
      expect([await isKept(cause), await isKept(cause, POLL)]).toEqual([false, false])
    },
  )

  it('is kept after a successful poll', async () => {
    expect(await isKept(() => ({}), POLL)).toBe(true)
  })
})
