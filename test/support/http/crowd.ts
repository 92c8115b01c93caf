/** Rooms with enough clients that their writes are postponed. All in process. */

import type { ServerResponse } from 'node:http'
import type { BusLike, EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse } from '../../../src/server/node/index.ts'
import { channelsResponse, type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { range } from '../bus/frames.ts'
import { hops } from '../until.ts'
import { fakeExchange } from './fakes.ts'

const immediate = setImmediate
export const nextTurn = () => new Promise((resolve) => immediate(resolve))
/** What passes between two requests in one turn of the event loop. */
export async function nextRequest() {
  for (let tick = 0; tick < 2; tick++) {
    await new Promise((resolve) => process.nextTick(resolve))
    await hops(5)
  }
}

export class Client {
  text = ''
  writes = 0
  isReading = true
  closedBy: string | undefined
  /** Only on a Node endpoint. */
  res: ServerResponse | undefined
  stopReading = () => {
    this.isReading = false
  }

  take(chunk: Uint8Array) {
    this.writes++
    this.text += Buffer.from(chunk).toString()
  }

  get numbers() {
    return Array.from(this.text.matchAll(/"n":(\d+)/g), ([, n]) => Number(n))
  }
}

const PATH = '/?channels=[["room"]]'

export function exchangeOf(client: Client, url = PATH) {
  const { req, res, socket } = fakeExchange({ url })
  socket.received.feed = (chunk) => client.take(chunk)
  client.stopReading = () => socket.shut()
  client.res = res
  // As Node's server does.
  res.on('finish', () => process.nextTick(() => res.emit('close')))
  return [req, res] as const
}

async function read(client: Client, response: Response | Promise<Response>) {
  const reader = ((await response).body as ReadableStream<Uint8Array>).getReader()
  while (client.isReading) {
    const { value } = await reader.read().catch(() => ({ value: undefined }))
    if (!value) break
    client.take(value)
  }
}

const request = () => new Request(`http://localhost${PATH}`)
export type Options = Pick<
  SseStreamOptions,
  'format' | 'filter' | 'signal' | 'onClose' | 'maxDurationMs' | 'closeTimeoutMs'
>

export type Endpoint = (client: Client, bus: BusLike, options: Options) => unknown

export const ENDPOINTS: Record<string, Endpoint> = {
  serveSse: (client, bus, options) => serveSse(bus, ...exchangeOf(client), options),
  serveChannels: (client, bus, { maxDurationMs, closeTimeoutMs, format, ...source }) =>
    serveChannels(() => ({ bus, ...source }), ...exchangeOf(client), { maxDurationMs, closeTimeoutMs }),
  sseResponse: (client, bus, options) => read(client, sseResponse(bus, request(), options)),
  channelsResponse: (client, bus, { maxDurationMs, closeTimeoutMs, format, ...source }) =>
    read(
      client,
      channelsResponse(() => ({ bus, ...source }), request(), { maxDurationMs, closeTimeoutMs }),
    ),
}

export async function connect(serve: Endpoint, bus: BusLike, count: number, options: Options = {}) {
  const clients = range(1, count).map(() => new Client())
  for (const client of clients)
    serve(client, bus, { ...options, onClose: ({ reason }) => (client.closedBy = reason) })
  await nextTurn()
  await nextTurn()
  for (const client of clients) client.writes = 0
  return clients
}

/** Publishes events one by one, all in this turn of the event loop. */
export async function post(bus: EventBus, count: number, padding = 0) {
  for (let sent = 0; sent < count; sent++) {
    bus.publish({ type: 'said', data: { n: bus.lastEventId + 1, text: 'x'.repeat(padding) } })
    await nextRequest()
  }
}
