/** Every place that calls the user's code prints its error once if no handler receives it. */

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import {
  type ConnectBusOptions,
  connectBus,
  createResyncGate,
  type WatchBusOptions,
  watchBus,
} from '../../src/client/index.ts'
import { handleEvents } from '../../src/extensions/router/index.ts'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import { EventBus } from '../../src/index.ts'
import { createAcpHttpStream } from '../../src/integrations/acp/index.ts'
import { type ResumableOptions, resumable } from '../../src/integrations/fetch/index.ts'
import { toNodeHandler, toNodeUpgradeHandler } from '../../src/server/node/index.ts'
import { ResumableSession } from '../../src/server/session/index.ts'
import {
  type ChannelResolver,
  channelsResponse,
  type SseStreamOptions,
  sseResponse,
} from '../../src/server/web/index.ts'
import { faultyFetch } from '../../src/testing/index.ts'
import { scene } from '../support/acp/bridge.ts'
import { useConsole } from '../support/console.ts'
import { ChannelSite, Recording } from '../support/http/channels.ts'
import { serve } from '../support/http/server.ts'
import { WebStream } from '../support/http/surfaces.ts'
import { FakeTransport } from '../support/session/transport.ts'
import { settle, until } from '../support/until.ts'

const printed = useConsole()
const URL = 'http://host/'

function fail(): never {
  throw new Error('broken')
}
const reject = async () => fail()

function busWithEvent(): EventBus {
  const bus = new EventBus()
  bus.publish({ type: 'tick' })
  onTestFinished(() => bus.close())
  return bus
}

const stream = (options: SseStreamOptions) =>
  new WebStream(sseResponse(busWithEvent(), new Request(URL), options))

const channel = async (resolve: ChannelResolver, options = {}) =>
  new WebStream(await channelsResponse(resolve, new Request(`${URL}?channels=[["a"]]`), options))

const fetchOf = (options: SseStreamOptions = { from: 'earliest' }, bus = busWithEvent()) =>
  faultyFetch((request) => sseResponse(bus, request, options))

const fetchOfText = (text: string) => async () =>
  new Response(text, { headers: { 'content-type': 'text/event-stream' } })

const client = (options: ConnectBusOptions) =>
  new Recording(connectBus(URL, { fetch: fetchOf(), ...options }))

const watch = (options: WatchBusOptions) => onTestFinished(watchBus(URL, { fetch: fetchOf(), ...options }))

function store(reduce: (state: number) => number) {
  const fetch = fetchOf({ snapshot: () => ({ data: 1, lastEventId: 0 }) })
  const created = createStore(URL, { fetch, initial: 0, reduce })
  onTestFinished(created.close)
  return created
}

function attach(transport: FakeTransport, options = {}): void {
  new ResumableSession({ id: 'a', bus: busWithEvent(), ...options }).attach(transport, { lastEventId: 0 })
}

async function run(options: ResumableOptions, body: BodyInit = 'text'): Promise<void> {
  const request = new Request(URL, { method: 'POST', headers: { 'idempotency-key': 'k'.repeat(32) } })
  new WebStream(await resumable(() => new Response(body), { ownerOf: () => 'me', ...options })(request))
}

async function onNode(handler: Parameters<typeof toNodeHandler>[0]) {
  return (await serve(toNodeHandler(handler))).connect()
}

async function upgrade(): Promise<void> {
  const { server, connect } = await serve(() => {})
  server.on('upgrade', toNodeUpgradeHandler(fail, { handleUpgrade() {} }))
  connect({ headers: { Connection: 'Upgrade', Upgrade: 'websocket' } })
}

const bridge = (options: Parameters<typeof scene>[0]) =>
  scene({ onDiagnostic: undefined, ...options }).postInitialize()

const failingBody = () => new ReadableStream({ pull: fail })

const PATHS: [name: string, start: () => unknown, text?: string][] = [
  ['a filter', () => stream({ from: 'earliest', filter: fail })],
  ['onDiagnostic of a bus', () => new EventBus({ onDiagnostic: reject }).publish({ type: '' })],
  ['onOpen of a stream', () => stream({ onOpen: reject })],
  ['format', () => stream({ from: 'earliest', format: fail })],
  [
    'a format that returns no text',
    () => stream({ from: 'earliest', format: () => Symbol() as never }),
    'Symbol',
  ],
  ['onError of a stream', () => stream({ snapshot: () => null as never, onError: reject })],
  ['a resolver', () => channel(reject)],
  ['the bus of a channel', () => channel(() => ({ bus: reject() }))],
  ['onError of channels', () => channel(() => ({}) as never, { onError: fail })],
  [
    'onClose of a channel that never opens',
    () => channel(() => ({ bus: Promise.reject(0), onClose: fail }), { onError() {} }),
  ],
  ['a handler of toNodeHandler', () => onNode(reject)],
  [
    'a handler of toNodeHandler without a response',
    () => onNode(() => undefined as never),
    'must return a Response',
  ],
  ['a body behind toNodeHandler', () => onNode(() => new Response(failingBody()))],
  ['a handler of toNodeUpgradeHandler', upgrade],
  ['onOpen of a client', () => client({ onOpen: reject })],
  ['onRetry', () => client({ fetch: reject, onRetry: fail })],
  [
    'onRetry of channels',
    () => new Recording(connectBus(new ChannelSite().connect({ fetch: reject, onRetry: fail }).channel('a'))),
  ],
  [
    'onEphemeral',
    () => client({ fetch: fetchOfText('event: ephemeral\ndata: {"type":"a"}\n\n'), onEphemeral: fail }),
  ],
  ['onError of a client', () => client({ fetch: fetchOfText('data: {\n\n'), onError: fail })],
  ['an invalid frame', () => client({ fetch: fetchOfText('data: {secret\n\n') }), 'skipped (SyntaxError)'],
  ['headers', () => client({ headers: reject })],
  ['onEvent of watchBus', () => watch({ onEvent: reject })],
  ['onReset of watchBus', () => watch({ onReset: reject })],
  [
    'passthrough',
    () => {
      const gate = createResyncGate({ passthrough: fail })
      gate.push({
        v: 1,
        type: 'state_resync_required',
        data: { reason: 'ring_evicted', earliestAvailableId: 1, epoch: 'e' },
      })
      gate.push({ v: 1, id: 1, type: 'tick', data: 1 })
    },
  ],
  ['reduce of a store', () => store(fail)],
  ['a listener of a store', () => store((state) => state).subscribe(fail)],
  [
    'reduce of a projection that a stream serves',
    () => {
      const bus = busWithEvent()
      return new WebStream(
        sseResponse(bus, new Request(URL), { snapshot: createProjection(bus, { initial: 0, reduce: fail }) }),
      )
    },
  ],
  ['a handler of handleEvents', () => handleEvents(busWithEvent(), { lastEventId: 0 }, reject)],
  [
    'onError of handleEvents',
    () => handleEvents(busWithEvent(), { lastEventId: 0, onError: fail }, () => Promise.reject(0)),
  ],
  ['translate', () => attach(new FakeTransport(), { translate: fail })],
  ['send of an open transport', () => attach(Object.assign(new FakeTransport(), { send: reject }))],
  ['waitUntil', () => run({ waitUntil: reject })],
  ['open with failOpen', () => run({ open: reject, failOpen: true })],
  ['the body of a run', () => run({}, failingBody())],
  ['authorize', () => bridge({ authorize: reject })],
  ['connectAgent', () => bridge({ connectAgent: reject })],
  ['connectAgent without streams', () => bridge({ connectAgent: () => ({}) as never }), 'getReader'],
  [
    'an agent',
    () => bridge({ connectAgent: () => ({ readable: failingBody(), writable: new WritableStream() }) }),
  ],
  ['onDiagnostic of a bridge', () => bridge({ onDiagnostic: reject })],
  [
    'the storage of an ACP client',
    () => createAcpHttpStream(URL, { state: { getItem: fail, setItem() {} } }),
  ],
]

test.each(PATHS.map(([name, start, text = 'Error: broken']) => ({ name, start, text })))(
  'the failure of $name is printed once',
  async ({ start, text }) => {
    await start()
    await until(() => printed.length > 0)
    await settle()
    expect(printed).toEqual([expect.stringContaining(text)])
    expect(printed[0]).not.toContain('secret')
  },
)

describe('nothing is printed for', () => {
  test('a client that leaves while its handler waits', async () => {
    const started = vi.fn()
    const server = await serve(
      toNodeHandler(({ signal }) => {
        started()
        return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
      }),
    )
    const client = server.connect()
    await until(() => started.mock.calls.length > 0)
    client.leave()
    await (await server.exchange()).done
    expect(printed).toEqual([])
  })

  test('a transport that disconnects during a send', async () => {
    const transport = new FakeTransport({ held: true })
    const onDetach = vi.fn()
    attach(transport, { onDetach })
    await until(() => transport.pending.length > 0)
    transport.drop()
    await until(() => onDetach.mock.calls.length > 0)
    await settle()
    expect(printed).toEqual([])
  })

  test('a refused store, whose ready rejects', async () => {
    const fetch = async () => new Response(null, { status: 403 })
    const { ready } = createStore(URL, { fetch, initial: 0, reduce: fail })
    await expect(ready).rejects.toMatchObject({ status: 403 })
    expect(printed).toEqual([])
  })

  test('an ACP connection that opens a session and closes', async () => {
    const connection = await scene({ onDiagnostic: undefined }).initialize()
    await connection.newSession()
    expect(await connection.close()).toBe(202)
    expect(printed).toEqual([])
  })
})
