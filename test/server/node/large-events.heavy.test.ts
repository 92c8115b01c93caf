import { describe, expect, it, onTestFinished } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { type BusLike, EventBus } from '../../../src/index.ts'
import {
  type SseStreamOptions,
  serveChannels,
  serveSse,
  sseTransport,
  toNodeHandler,
} from '../../../src/server/node/index.ts'
import { ResumableSession } from '../../../src/server/session/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { collect } from '../../support/garbage.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { serve } from '../../support/http/server.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { until } from '../../support/until.ts'

const data = 'x'.repeat(1_000_000)
const SLICE = 256 * 1024
const from = 'earliest'
const viewOf = (view: string) => ({ view, snapshot: () => ({ data: null, lastEventId: 0 }) })

function memoryBus(): EventBus {
  const bus = new EventBus()
  bus.publish({ type: 'state', data })
  onTestFinished(() => bus.close())
  return bus
}

async function sharedBus(): Promise<BusLike> {
  const server = new MemoryServer({ hint: () => 'change', delay: () => Promise.resolve() })
  const writer = await createLogBus(server.log())
  await writer.publish({ type: 'state', data })
  await writer.close()
  const bus = await createLogBus(server.log())
  onTestFinished(() => bus.close())
  return bus
}

type Exchange = ReturnType<typeof fakeExchange>
type Route = (bus: BusLike, exchange: Exchange, user: string) => unknown
const stream =
  (options: SseStreamOptions): Route =>
  (bus, { req, res }) =>
    serveSse(bus, req, res, options)

const routes: Record<string, Route> = {
  streams: stream({ from }),
  text: stream({ from, data: 'text' }),
  formats: stream({ from, cursor: false, format: (frame) => `data: ${frame.data}\n\n` }),
  views: (bus, { req, res }, user) => serveSse(bus, req, res, viewOf(user)),
  polls(bus, { req, res }) {
    req.headers['sse-poll'] = '0'
    return serveSse(bus, req, res, { from })
  },
  channels(bus, { req, res }, user) {
    req.url = '/?channels=[["a"],["b"]]'
    return serveChannels(() => ({ bus, ...viewOf(user) }), req, res)
  },
  sessions(bus, { req, res }, id) {
    const session = new ResumableSession({ id, bus, translate: (frame) => ({ ...frame }) })
    onTestFinished(() => session.close())
    session.attach(sseTransport(req, res, { epoch: bus.epoch }), { lastEventId: 0 })
  },
}

describe.each([
  ['in memory', memoryBus],
  ['in a shared log', sharedBus],
])('a large event %s', (_, open) => {
  it.each(Object.entries(routes))(
    'is held once for slow clients of %s that join one by one',
    async (_, route) => {
      const bus = await open()
      const held: Uint8Array[] = []
      for (const [index, user] of ['ann', 'bob'].entries()) {
        const exchange = fakeExchange()
        exchange.res.write = (chunk) => {
          if (chunk.length >= SLICE) held[index] = chunk
          return !held[index]
        }
        route(bus, exchange, user)
        await until(() => index in held, 'the event')
        await collect()
      }
      expect(new Set(held.map(({ buffer }) => buffer)).size).toBe(1)
    },
  )
})

describe('a large frame', () => {
  it('arrives whole, with the ID of each view', async () => {
    const bus = memoryBus()
    bus.end()
    const server = await serve(toNodeHandler((request) => sseResponse(bus, request, viewOf(request.url))))
    const texts = await Promise.all(['/a', '/b'].map(async (path) => (await fetch(server.url(path))).text()))
    for (const text of texts) {
      const epoch = /id: (.+):0\n/.exec(text)?.[1]
      expect(text.replace(data, 'X')).toContain(
        `\n\nid: ${epoch}:1\nevent: state\ndata: {"id":1,"v":1,"type":"state","data":"X"`,
      )
    }
  })

  it('is copied into a body slice by slice, and completed before an abort', async () => {
    const stop = new AbortController()
    const { body } = sseResponse(memoryBus(), new Request('http://localhost/'), { from, signal: stop.signal })
    let text = ''
    for await (const chunk of body as unknown as AsyncIterable<Uint8Array>) {
      expect(chunk.buffer.byteLength).toBeLessThanOrEqual(SLICE)
      text += Buffer.from(chunk)
      if (chunk.length === SLICE) stop.abort({ code: 'gone', error: 'gone' })
    }
    expect(text.replace(data, 'X')).toMatch(/"X".*\n\nevent: stream_error\n/)
  })
})
