/** Each layer releases what an action has taken, while its owner lives on. The files beside this one have the shared backends. */

import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { connectChannels, createResyncGate, watchBus } from '../../src/client/index.ts'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import { BusRegistry, EventBus, type Frame } from '../../src/index.ts'
import { createAcpBridge, createAcpHttpStream } from '../../src/integrations/acp/index.ts'
import { resumable, resumingFetch } from '../../src/integrations/fetch/index.ts'
import { SessionRegistry } from '../../src/server/session/index.ts'
import { channelsResponse, sseResponse, sseTransport } from '../../src/server/web/index.ts'
import { passWithTurns } from '../support/clock.ts'
import { busLike } from '../support/http/surfaces.ts'
import { expectNoLeftovers } from '../support/leftovers.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { readOnce } from './leftovers.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())

const { signal } = new AbortController()
const SMALL = { ringSize: 2 }
const counter = { initial: 0, reduce: (count: number) => count + 1 }
const fetchOf =
  (handler: (request: Request) => Response | Promise<Response>): typeof fetch =>
  async (input, init) =>
    handler(new Request(input, init))

it.each([
  ['in memory', () => new EventBus(SMALL)],
  ['on SQLite', () => TestFile.forTest().open(SMALL)],
  ['on a shared log', () => createLogBus(new MemoryServer({ keepsLastBatchOnly: true }).log(), SMALL)],
])('a bus %s keeps nothing of readers that have left', async (_, open) => {
  const bus = await open()
  await expectNoLeftovers(() => readOnce(bus, signal), {
    counts: () => ({ subscribers: bus.subscriberCount }),
  })
  await bus.close()
})

it('a registry keeps nothing of idle or closed rooms', async () => {
  const rooms = new BusRegistry({ idleMs: 100 })
  rooms.get('lobby').subscribe()
  await expectNoLeftovers(async (round) => {
    for (const name of ['idle', 'closed']) await readOnce(rooms.get(`${name} ${round}`), signal)
    rooms.get(`closed ${round}`).close()
  })
})

it('a route and its clients keep nothing of streams, polls, channels and stores that have ended', async () => {
  const bus = new EventBus(SMALL)
  const snapshot = createProjection(bus, counter)
  const fetch = fetchOf((request) =>
    request.url.includes('/channels')
      ? channelsResponse(() => ({ bus, signal, snapshot }), request, { signal, maxDurationMs: 60_000 })
      : sseResponse(busLike(bus, {}), request, { signal, snapshot, maxDurationMs: 60_000 }),
  )
  const channels = connectChannels('http://host/channels', { fetch, signal })
  const watch = { onEvent() {}, signal }
  onTestFinished(watchBus(channels.channel('stays'), watch))
  await expectNoLeftovers(async (round) => {
    const store = createStore('http://host/', { ...counter, fetch, signal })
    const stops = [
      store.close,
      watchBus('http://host/', { ...watch, fetch }),
      watchBus('http://host/', { ...watch, fetch, longPolling: true }),
      watchBus(channels.channel(`room ${round}`), watch),
    ]
    await passWithTurns(200)
    bus.publish({ type: 'said' })
    await passWithTurns(200)
    expect(store.getSnapshot()).toBe(round)
    for (const stop of stops) stop()
  })
})

it('a gate keeps no frame that it has handed out', async () => {
  async function* source(): AsyncGenerator<Frame> {
    for (let id = 1; ; id++) yield { v: 1, id, type: 'said', data: {} }
  }
  const frames = createResyncGate().through(source())[Symbol.asyncIterator]()
  await expectNoLeftovers(() => frames.next())
})

it('a registry of sessions keeps nothing of those that have closed or expired', async () => {
  const [bus, sessions] = [new EventBus(SMALL), new SessionRegistry()]
  await expectNoLeftovers(async (round) => {
    for (const graceMs of [100, 60_000]) {
      const session = sessions.create({ id: `${round} ${graceMs}`, bus, graceMs })
      const { transport, response } = sseTransport(new Request('http://host/'), { epoch: bus.epoch })
      session.attach(transport)
      session.reply({ round })
      bus.publish({ type: 'said' })
      await passWithTurns(0)
      await response.body?.cancel()
      await passWithTurns(0)
      if (graceMs > 1000) session.close()
    }
  })
})

it.each([
  ['in memory', undefined],
  ['with a log', () => new EventBus()],
])('a resumable route %s and its client keep nothing of runs after keepMs', async (_, open) => {
  function respond({ url }: Request) {
    const start = (body: ReadableStreamDefaultController) => body.enqueue(new Uint8Array(1).fill(1))
    if (url.endsWith('endless')) return new Response(new ReadableStream({ start }))
    return new Response('text', { status: url.endsWith('refused') ? 400 : 200 })
  }
  const route = resumable(respond, { keepMs: 500, ownerOf: () => 'ada', nameOf: () => 'chat', open })
  const send = resumingFetch({ fetch: fetchOf(route), assumeResumable: true })
  const post = (path: string) => send(`http://host/${path}`, { method: 'POST', body: 'question', signal })
  await expectNoLeftovers(
    async () => {
      for (const path of ['complete', 'refused']) await (await post(path)).text()
      const stopped = (await post('endless')).text().catch(() => {})
      await (await route.replay(new Request('http://host/'), 'chat')).body?.cancel()
      await Promise.all([send.stop(), stopped])
    },
    { settle: () => passWithTurns(3000) },
  )
})

it('a bridge keeps nothing of pages that have left, or of requests that no page could get', async () => {
  let say: (message: object) => void
  let refusals = 0
  const agent = new TransformStream({
    start(output) {
      say = (message) => output.enqueue({ jsonrpc: '2.0', ...message })
    },
    transform({ id, method, error }) {
      if (method === 'initialize') say({ id, result: { protocolVersion: 1 } })
      if (error) refusals++
    },
  })
  const bridge = createAcpBridge({ authorize: () => 'ada', connectAgent: () => agent, onDiagnostic() {} })
  onTestFinished(() => bridge.close())
  await expectNoLeftovers(async (round) => {
    const page = createAcpHttpStream('http://localhost/acp', { fetch: fetchOf(bridge.handleRequest) })
    const writer = page.writable.getWriter()
    await writer.write({ jsonrpc: '2.0', id: 0, method: 'initialize', params: { protocolVersion: 1 } })
    await page.readable.getReader().read()
    await writer.close()
    await passWithTurns(0)
    say({ id: round, method: '_app/ask', params: {} })
    await passWithTurns(0)
    expect(refusals).toBe(round)
  })
})
