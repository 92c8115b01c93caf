/** What must hold for the writes of a stream, whatever is between the server and its client. */

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type {
  ClientRequest,
  Server as HttpServer,
  IncomingMessage,
  RequestListener,
  ServerResponse,
} from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Readable } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { createGunzip } from 'node:zlib'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { until } from '../until.ts'
import { makeBus, WebStream, webRequest } from './surfaces.ts'
import { idsFrom, Transcript } from './transcript.ts'

/** Serves `listener`, and requests `path` from it. */
export type Connect = (listener: RequestListener, path: string) => Promise<Readable>

/** Listens on loopback until the end of the test. */
export async function listen(server: HttpServer): Promise<{ host: string; port: number }> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
}

/** The decoded body of a request, which is destroyed after the test. */
export async function bodyOf(request: ClientRequest, encoding?: 'gzip'): Promise<Readable> {
  onTestFinished(() => void request.destroy())
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  expect(response.statusCode).toBe(200)
  expect(response.headers['content-encoding']).toBe(encoding)
  response.on('error', () => {})
  return encoding ? response.pipe(createGunzip()) : response
}

const NAMES = ['a', 'zürich', '東京']
const PATH = `/events?channels=${encodeURIComponent(JSON.stringify(NAMES.map((name) => [name])))}`

/** Without `no-transform`, which would turn compression off. */
const OPTIONS = { heartbeatMs: 0, stallTimeoutMs: 0, headers: { 'Cache-Control': 'no-cache' } }
type Options = typeof OPTIONS
type Buses = [EventBus, ...EventBus[]]

const resolver = (buses: Buses) => (name: string) => ({ bus: buses[NAMES.indexOf(name)] as EventBus })

interface Server {
  readonly name: string
  readonly busCount: number
  listener(buses: Buses, options: Options): RequestListener
  /** The same stream from `./web`, which knows nothing of sockets. */
  response(buses: Buses): Response | Promise<Response>
}

const oneBus = { busCount: 1, response: ([bus]: Buses) => sseResponse(bus, webRequest(), OPTIONS) }
const SERVERS: Server[] = [
  {
    ...oneBus,
    name: 'serveSse',
    listener: (buses, options) => (req, res) => serveSse(buses[0], req, res, options),
  },
  {
    ...oneBus,
    name: 'toNodeHandler',
    listener: ([bus], options) => toNodeHandler((request) => sseResponse(bus, request, options)),
  },
  {
    name: 'serveChannels',
    busCount: NAMES.length,
    listener: (buses, options) => (req, res) => serveChannels(resolver(buses), req, res, options),
    response: (buses) => channelsResponse(resolver(buses), webRequest({ path: PATH }), OPTIONS),
  },
]

/** The data of each burst. The sizes are on both sides of the limits for joining frames, and of a socket's high-water mark. */
const BURSTS = [
  ['one'],
  ['é', '😀', '\u0000\u00ff\u2028'],
  Array.from({ length: 16 }, (_, index) => index),
  ...[5000, 9000, 17_000, 70_000].map((length) => ['ü'.repeat(length / 2)]),
  ['last'],
]

/** Random, so that compression does not shrink it much, and small enough for a direct write. */
const noise = () => randomBytes(3000).toString('base64')
/** Far more than the socket buffers of all hops hold. */
const MAX_EVENTS = 20_000
const BACKLOG = 50

export function describeWrites(title: string, connect: Connect): void {
  describe.each(SERVERS)(`$name ${title}`, (server) => {
    async function open(options: Partial<Options> = {}) {
      const buses = Array.from({ length: server.busCount }, (): EventBus => makeBus()) as Buses
      const listener = server.listener(buses, { ...OPTIONS, ...options })
      let res!: ServerResponse
      const body = await connect((req, response) => {
        res = response
        listener(req, response)
      }, PATH)
      const transcript = new Transcript()
      body.on('data', (chunk) => transcript.feed(chunk))
      await until(() => transcript.cursors.length === buses.length)
      return { buses, bus: buses[0], body, res, transcript }
    }

    const backlogOf = (bus: EventBus) => bus.stats().subscribers[0]?.queued ?? 0

    it('sends the same bytes as a web response', async () => {
      const { buses, body, transcript } = await open()
      const reference = new WebStream(await server.response(buses))
      await until(() => reference.transcript.cursors.length === buses.length)
      let published = 0
      for (const burst of BURSTS) {
        for (const bus of buses) for (const data of burst) bus.publish({ type: 'note', data })
        published += buses.length * burst.length
        await until(() => [transcript, reference.transcript].every(({ ids }) => ids.length === published))
      }
      for (const bus of buses) bus.end()
      await until(() => body.readableEnded && reference.ended)
      expect(transcript.text).toBe(reference.transcript.text)
    })

    it('stops writing while the client does not read, and loses nothing', async () => {
      const { bus, body, res, transcript } = await open()
      body.pause()
      let mostBuffered = 0
      while (backlogOf(bus) < BACKLOG && bus.lastEventId < MAX_EVENTS) {
        bus.publish({ type: 'note', data: noise() })
        await setImmediate()
        mostBuffered = Math.max(mostBuffered, res.writableLength)
      }
      expect(backlogOf(bus)).toBe(BACKLOG)
      expect(mostBuffered).toBeLessThan(3 * 65_536)
      body.resume()
      await until(() => transcript.cursor === `e1:${bus.lastEventId}`)
      expect(transcript.ids).toEqual(idsFrom(1, bus.lastEventId))
    })

    it('disconnects a client that has stalled', async () => {
      const { bus, body, res } = await open({ stallTimeoutMs: 400 })
      body.pause()
      while (bus.subscriberCount > 0 && bus.lastEventId < MAX_EVENTS) {
        await until(() => backlogOf(bus) < BACKLOG)
        bus.publish({ type: 'note', data: noise() })
        await setImmediate()
      }
      expect(bus.subscriberCount).toBe(0)
      await until(() => res.destroyed)
    })
  })
}
