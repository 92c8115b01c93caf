/** Real clients behind a balancer that chooses a server for each TCP connection. */

import type { RequestListener } from 'node:http'
import { EventSource } from 'eventsource'
import { describe, expect, it, onTestFinished } from 'vitest'
import { connectChannels, watchBus } from '../../../src/client/index.ts'
import { EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { serve } from '../../support/http/server.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { until } from '../../support/until.ts'

type Route = (bus: EventBus, signal?: AbortSignal) => RequestListener
type Client = (url: string, onData: (data: unknown) => void) => void

const retryMs = 10

const streamRoutes: Record<string, Route> = {
  serveSse: (bus, signal) => (req, res) => serveSse(bus, req, res, { signal, retryMs }),
  sseResponse: (bus, signal) => toNodeHandler((request) => sseResponse(bus, request, { signal, retryMs })),
}
const channelRoutes: Record<string, Route> = {
  serveChannels: (bus, signal) => (req, res) => serveChannels(() => ({ bus }), req, res, { signal, retryMs }),
  'channelsResponse with a signal for each channel': (bus, signal) =>
    toNodeHandler((request) => channelsResponse(() => ({ bus, signal }), request, { retryMs })),
}

const watching =
  (longPolling: boolean): Client =>
  (url, onData) => {
    const stop = watchBus(url, { longPolling, maxRetryMs: 50, onEvent: ({ data }) => onData(data) })
    onTestFinished(() => stop())
  }
const watchingChannel =
  (longPolling: boolean): Client =>
  (url, onData) => {
    const connection = connectChannels(url, { longPolling, maxRetryMs: 50 })
    onTestFinished(() => connection.close())
    watchBus(connection.channel('room'), { onEvent: ({ data }) => onData(data) })
  }

const streamClients: Record<string, Client> = {
  watchBus: watching(false),
  'watchBus with polls': watching(true),
  EventSource(url, onData) {
    const source = new EventSource(url)
    onTestFinished(() => source.close())
    source.addEventListener('note', ({ data }) => onData(JSON.parse(data).data))
  },
}
const channelClients: Record<string, Client> = {
  connectChannels: watchingChannel(false),
  'connectChannels with polls': watchingChannel(true),
}

function drains(routes: Record<string, Route>, clients: Record<string, Client>): void {
  describe.each(Object.entries(routes))('a server with %s that is drained by its signal', (_, route) => {
    it.each(Object.entries(clients))('hands %s to another server, without a gap', async (_, connect) => {
      const bus = new EventBus()
      const drain = new AbortController()
      const options = { keepAliveTimeout: 600_000 }
      const [old, next] = [await serve(route(bus, drain.signal), options), await serve(route(bus), options)]
      const balancer = await chaosProxy(old.port)
      const received: unknown[] = []
      connect(balancer.url, (data) => void received.push(data))
      await until(() => bus.subscriberCount > 0, 'the client to connect')
      bus.publish({ type: 'note', data: 'before' })
      await until(() => received.length > 0, 'the first event')

      balancer.target = next.port
      drain.abort()
      bus.publish({ type: 'note', data: 'after' })
      await until(() => received.length > 1, 'the event from the other server')
      expect(received).toEqual(['before', 'after'])
      expect(next.exchanges).not.toEqual([])
    })
  })
}

drains(streamRoutes, streamClients)
drains(channelRoutes, channelClients)
