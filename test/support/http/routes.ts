/** Each kind of route that streams a bus, without sockets. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { channelsResponse, type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { fakeExchange } from './fakes.ts'
import { WebStream } from './surfaces.ts'

const LIST = '[["a"]]'

export interface Sent {
  method?: string
  headers?: Record<string, string>
}
type Route<Args extends unknown[]> = (bus: EventBus, options: SseStreamOptions, ...args: Args) => unknown

/** Each opens a stream, and returns a function that reads what has arrived. */
function onWeb(route: Route<[Request]>) {
  return async (bus: EventBus, options: SseStreamOptions, { method = 'GET', headers = {} }: Sent) => {
    const request = new Request(`http://test/?channels=${LIST}`, {
      method,
      headers,
      body: method === 'POST' ? LIST : null,
    })
    const { transcript } = new WebStream((await route(bus, options, request)) as Response)
    return () => transcript.text
  }
}

export function onNode(route: Route<[IncomingMessage, ServerResponse]>) {
  return async (bus: EventBus, options: SseStreamOptions, { method = 'GET', headers = {} }: Sent) => {
    const { req, res, socket } = fakeExchange({ method, url: `/?channels=${LIST}` })
    req.headers = { host: 'test', ...headers }
    if (method === 'POST') {
      req.headers['content-length'] = `${LIST.length}`
      req.unshift(LIST)
    }
    req.rawHeaders = Object.entries(req.headers).flat() as string[]
    void route(bus, options, req, res)
    return () => socket.received.text
  }
}

export const ROUTES = [
  { name: 'serveSse', open: onNode((bus, options, req, res) => serveSse(bus, req, res, options)) },
  { name: 'sseResponse', open: onWeb((bus, options, request) => sseResponse(bus, request, options)) },
  {
    name: 'sseResponse behind toNodeHandler',
    open: onNode((bus, options, req, res) =>
      toNodeHandler((sent) => sseResponse(bus, sent, options))(req, res),
    ),
  },
  {
    name: 'serveChannels',
    open: onNode((bus, options, req, res) => serveChannels(() => ({ bus }), req, res, options)),
  },
  {
    name: 'channelsResponse',
    open: onWeb((bus, options, request) => channelsResponse(() => ({ bus }), request, options)),
  },
  {
    name: 'channelsResponse behind toNodeHandler',
    open: onNode((bus, options, req, res) =>
      toNodeHandler((sent) => channelsResponse(() => ({ bus }), sent, options))(req, res),
    ),
  },
]
