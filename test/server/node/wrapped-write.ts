/** What every Node entry point does behind middleware that wraps `res.write` and drops its result. */

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import http from 'node:http'
import http2 from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { describe, expect, onTestFinished, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse, sseTransport, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { range } from '../../support/bus/frames.ts'
import { settle, until } from '../../support/until.ts'

export type Middleware = (req: http.IncomingMessage, res: http.ServerResponse, next: () => void) => void
type Route = (bus: EventBus, req: http.IncomingMessage, res: http.ServerResponse) => unknown

/** Lets compression middleware compress a stream. */
const options = { headers: { 'cache-control': 'no-store' } }

async function* dataOf(bus: EventBus) {
  for await (const { id, data } of bus.subscribe({ lastEventId: 0, onEvicted: 'resume' }))
    if (id) yield `${data}`
}

const ROUTES: Record<string, Route> = {
  serveSse: (bus, req, res) => serveSse(bus, req, res, options),
  serveChannels: (bus, req, res) => serveChannels(() => ({ bus }), req, res, options),
  async sseTransport(bus, req, res) {
    const transport = sseTransport(req, res, options)
    for await (const data of dataOf(bus)) await transport.send(data)
  },
  'toNodeHandler with a stream of a bus': (bus, req, res) =>
    toNodeHandler((request) => sseResponse(bus, request, options))(req, res),
  'toNodeHandler with any body'(bus, req, res) {
    const body = (ReadableStream as unknown as { from(source: object): ReadableStream }).from(dataOf(bus))
    const headers = { 'content-type': 'text/plain' }
    return toNodeHandler(() => new Response(body.pipeThrough(new TextEncoderStream()), { headers }))(req, res)
  },
}

const PATH = `/?lastEventId=0&channels=${encodeURIComponent('[["room","0"]]')}`

async function get(port: number, version: number): Promise<[body: Readable, encoding: unknown]> {
  const headers = { 'accept-encoding': 'gzip' }
  if (version === 1) {
    const request = http.get({ host: '127.0.0.1', port, path: PATH, headers }).on('error', () => {})
    onTestFinished(() => void request.destroy())
    const [response] = await once(request, 'response')
    return [response.on('error', () => {}), response.headers['content-encoding']]
  }
  const session = http2.connect(`http://127.0.0.1:${port}`).on('error', () => {})
  onTestFinished(() => session.destroy())
  const stream = session.request({ ':path': PATH, ...headers }).on('error', () => {})
  const [head] = await once(stream, 'response')
  return [stream, head['content-encoding']]
}

interface Expectations {
  encoding?: 'gzip'
  /** The routes whose backpressure is tested, which takes many megabytes. Default: all. */
  slowRoutes?: readonly string[]
}

export function describeWrappedWrite(
  name: string,
  middleware: Middleware,
  { encoding, slowRoutes }: Expectations = {},
): void {
  const rows = Object.keys(ROUTES).flatMap((route) => [1, 2].map((version) => ({ route, version })))

  describe.each(rows)(`$route on HTTP/$version behind ${name}`, ({ route, version }) => {
    async function start(bus: EventBus) {
      const written = { bytes: 0 }
      const listener: http.RequestListener = (req, res) =>
        middleware(req, res, () => {
          const { write } = res
          res.write = (...args: unknown[]) => {
            written.bytes += (args[0] as Uint8Array).length
            return Reflect.apply(write, res, args)
          }
          Promise.resolve(ROUTES[route]?.(bus, req, res)).catch(() => {})
        })
      const server = version === 1 ? http.createServer(listener) : http2.createServer(listener as never)
      await once(server.listen(0, '127.0.0.1'), 'listening')
      onTestFinished(() => {
        bus.close({ drain: false })
        server.close()
      })
      const [body, usedEncoding] = await get((server.address() as AddressInfo).port, version)
      expect(usedEncoding).toBe(encoding)
      function read() {
        const received = { tail: '' }
        const text = (encoding ? body.pipe(createGunzip()) : body).on('error', () => {})
        text.on('data', (chunk) => (received.tail = (received.tail + chunk).slice(-1000)))
        return (mark: string) => until(() => received.tail.includes(mark), mark, 30_000)
      }
      return { written, read }
    }

    test('delivers each event', async () => {
      const bus = new EventBus()
      const receives = (await start(bus)).read()
      for (const n of range(1, 5)) {
        bus.publish({ type: 'said', data: `event ${n}` })
        await receives(`event ${n}`)
      }
    })

    if (slowRoutes?.includes(route) === false) return
    test('waits for a client that does not read, and then delivers the rest', async () => {
      const bus = new EventBus()
      for (const _ of range(1, COUNT)) bus.publish({ type: 'said', data: NOISE })
      bus.publish({ type: 'said', data: 'the end' })
      const { written, read } = await start(bus)
      for (let before = -1; before !== written.bytes; await settle(10)) before = written.bytes
      expect(written.bytes).toBeLessThan((COUNT * NOISE.length) / 2)
      await read()('the end')
    })
  })
}

/** Together far more than the buffers of a socket hold. Each is longer than the window in which gzip finds repeats. */
const COUNT = 400
const NOISE = randomBytes(48_000).toString('base64')
