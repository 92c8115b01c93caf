/** The rules of postponed writes, on every endpoint. The clock is fake and stands still, so none of this can depend on a timer. */

import { AsyncLocalStorage } from 'node:async_hooks'
import fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { type BusLike, EventBus, type EventBusOptions } from '../../../src/index.ts'
import { serveChannels, serveSse } from '../../../src/server/node/index.ts'
import { channelsResponse, type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'
import { range } from '../../support/bus/frames.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { hops, until } from '../../support/until.ts'

const immediate = setImmediate
const nextTurn = () => new Promise((resolve) => immediate(resolve))
/** What passes between two requests in one turn of the event loop. */
async function nextRequest() {
  for (let tick = 0; tick < 2; tick++) {
    await new Promise((resolve) => process.nextTick(resolve))
    await hops(5)
  }
}

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

class Client {
  text = ''
  writes = 0
  isReading = true
  closedBy: string | undefined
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

function exchangeOf(client: Client) {
  const { req, res, socket } = fakeExchange({ url: PATH })
  socket.received.feed = (chunk) => client.take(chunk)
  client.stopReading = () => socket.shut()
  return [req, res] as const
}

async function read(client: Client, response: Response | Promise<Response>) {
  const reader = ((await response).body as ReadableStream<Uint8Array>).getReader()
  while (client.isReading) {
    const { value } = await reader.read()
    if (!value) break
    client.take(value)
  }
}

const request = () => new Request(`http://localhost${PATH}`)
type Options = Pick<SseStreamOptions, 'format' | 'filter' | 'signal' | 'onClose' | 'maxDurationMs'>

const ENDPOINTS: Record<string, (client: Client, bus: BusLike, options: Options) => unknown> = {
  serveSse: (client, bus, options) => serveSse(bus, ...exchangeOf(client), options),
  serveChannels: (client, bus, { maxDurationMs, format, ...source }) =>
    serveChannels(() => ({ bus, ...source }), ...exchangeOf(client), { maxDurationMs }),
  sseResponse: (client, bus, options) => read(client, sseResponse(bus, request(), options)),
  channelsResponse: (client, bus, { maxDurationMs, format, ...source }) =>
    read(
      client,
      channelsResponse(() => ({ bus, ...source }), request(), { maxDurationMs }),
    ),
}

const BACKENDS = {
  memory: (options: EventBusOptions) => new EventBus(options),
  SQLite: (options: EventBusOptions) => TestFile.forTest().open(options),
  'a shared log': (options: EventBusOptions) =>
    createLogBus(new MemoryServer({ delay: () => Promise.resolve() }).log(), options),
}

describe.each(Object.entries(ENDPOINTS))('%s', (_, serve) => {
  async function connect(bus: BusLike, count: number, options: Options = {}) {
    const clients = range(1, count).map(() => new Client())
    for (const client of clients)
      serve(client, bus, { ...options, onClose: ({ reason }) => (client.closedBy = reason) })
    await nextTurn()
    await nextTurn()
    for (const client of clients) client.writes = 0
    return clients
  }

  async function post(bus: EventBus, count: number, padding = 0) {
    for (let sent = 0; sent < count; sent++) {
      bus.publish({ type: 'said', data: { n: bus.lastEventId + 1, text: 'x'.repeat(padding) } })
      await nextRequest()
    }
  }

  const plans = fc.record({
    limits: fc.constantFrom<EventBusOptions>(
      {},
      { ringSize: 0 },
      { ringSize: 1, maxQueued: 1 },
      { ringSize: 2, maxQueued: 172 },
      { maxRingBytes: 5000, maxQueuedBytes: 44_000 },
    ),
    /** The events of each turn of the event loop: how many, and how large. */
    turns: fc.array(fc.constantFrom([1, 0], [7, 0], [210, 0], [25, 3000]), { minLength: 1, maxLength: 3 }),
    ending: fc.constantFrom('end', 'close', 'abort', 'handover'),
  })

  it.each(Object.entries(BACKENDS))(
    'on %s, delivers every event as it was published, with no warning or gap, however it ends',
    { timeout: PROPERTY_TIMEOUT },
    (_, open) =>
      fc.assert(
        fc.asyncProperty(plans, async ({ limits, turns, ending }) => {
          const onDiagnostic = vi.fn()
          const bus = await open({ ...limits, onDiagnostic })
          const stop = new AbortController()
          const clients = await connect(bus, 40, { signal: stop.signal, maxDurationMs: 5000 })
          const reused = { n: 0, text: '' }
          for (const [count, padding] of turns) {
            await nextTurn()
            for (let sent = 0; sent < count; sent++) {
              await bus.publish({
                type: 'said',
                data: Object.assign(reused, { n: reused.n + 1, text: 'x'.repeat(padding) }),
              })
              await nextRequest()
            }
          }
          if (ending === 'abort') stop.abort()
          else if (ending === 'handover') vi.advanceTimersByTime(4999)
          else await bus[ending]()
          await until(() => clients.every(({ closedBy }) => closedBy))
          await nextTurn()
          expect(new Set(clients.map(({ numbers }) => `${numbers}`))).toEqual(
            new Set([`${range(1, reused.n)}`]),
          )
          expect(onDiagnostic).not.toHaveBeenCalled()
          await bus.close()
        }),
        runs(10),
      ),
  )

  it('writes to a few clients at once, however busy their room is', async () => {
    const bus = new EventBus()
    const clients = await connect(bus, 10)
    await post(bus, 100)
    expect(clients.map(({ writes }) => writes)).toEqual(Array(10).fill(100))
  })

  it('joins the events of a busy room, and serves a quiet room in the next turn', async () => {
    const [busy, quiet] = [new EventBus(), new EventBus()]
    const crowd = await connect(busy, 600)
    const few = await connect(quiet, 3)
    await post(busy, 20)
    await post(quiet, 1)
    await nextTurn()
    expect(few.map(({ numbers }) => numbers)).toEqual([[1], [1], [1]])
    expect(crowd.some(({ writes }) => writes === 0)).toBe(true)
    await until(() => crowd.every(({ numbers }) => numbers.length === 20))
    expect(Math.max(...crowd.map(({ writes }) => writes))).toBe(2)
  })

  it('takes a burst that fits the queue, on top of postponed events', async () => {
    const bus = new EventBus({ ringSize: 0 })
    const clients = await connect(bus, 40)
    await post(bus, 120)
    for (const n of range(121, 310)) bus.publish({ type: 'said', data: { n } })
    await until(() => clients.every(({ numbers }) => numbers.length === 310))
    expect(bus.stats()).toMatchObject({ warned: 0, evicted: 0, resyncs: 0 })
  })

  it('still warns and disconnects a client that does not read, and no other', async () => {
    const bus = new EventBus()
    const [stuck, ...others] = (await connect(bus, 40)) as [Client, ...Client[]]
    stuck.stopReading()
    for (let turn = 0; turn < 10; turn++) {
      await post(bus, 50, 1000)
      await nextTurn()
    }
    await until(() => others.every(({ numbers }) => numbers.length === 500))
    expect(bus.stats().warned).toBe(1)
    await vi.advanceTimersByTimeAsync(120_000)
    expect([stuck.closedBy, bus.subscriberCount]).toEqual(['stalled', 39])
  })

  it('runs callbacks in the async context of their request', async () => {
    const user = new AsyncLocalStorage<string>()
    const seen = new Set()
    const bus = new EventBus()
    const options: Options = {
      filter: () => !!seen.add(user.getStore()),
      format: (frame) => seen.add(user.getStore()) && formatSseFrame(frame),
    }
    const clients = await user.run('reader', () => connect(bus, 40, options))
    await user.run('publisher', () => post(bus, 10))
    await until(() => clients.every(({ numbers }) => numbers.length === 10))
    user.disable()
    expect([...seen]).toEqual(['reader'])
  })
})
