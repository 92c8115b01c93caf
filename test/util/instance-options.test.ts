import { expect, it, onTestFinished } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { connectBus, connectChannels, watchBus } from '../../src/client/index.ts'
import { createStore } from '../../src/extensions/state/index.ts'
import { BusRegistry, EventBus, readHistory } from '../../src/index.ts'
import { resumingFetch } from '../../src/integrations/fetch/index.ts'
import { channelsResponse, sseResponse } from '../../src/server/web/index.ts'
import { faultyFetch } from '../../src/testing/index.ts'
import { minimalLog } from '../support/log/memory-log.ts'
import { until } from '../support/until.ts'

const URL = 'http://localhost/events'
const from = 'earliest' as const
const filter = () => true
const noop = () => {}
const headers = () => ({})

function endedBus(): EventBus {
  const bus = new EventBus({ epoch: 'e' })
  bus.publish({ type: 'a' })
  bus.end()
  return bus
}

const snapshot = () => ({ data: 0, lastEventId: 0, epoch: 'e' })
const get = (cursor = '') => new Request(URL, { headers: { 'last-event-id': cursor } })
const fetch = async () => sseResponse(endedBus(), get(), { snapshot })

function channelFetch(source: Parameters<typeof channelsResponse>[0]): typeof globalThis.fetch {
  return (url, init) => channelsResponse(source, new Request(url, init))
}

async function drain(frames: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of frames);
}

type ToInstance = <Options extends object>(options: Options) => Options

const USES: Record<string, (instance: ToInstance) => unknown> = {
  EventBus: (instance) => new EventBus(instance({ onDiagnostic: noop })).publish({ type: '' }),
  subscribe: (instance) => drain(endedBus().subscribe(instance({ from, filter }))),
  readHistory: (instance) => readHistory(endedBus(), instance({ filter })),
  async BusRegistry(instance) {
    const registry = new BusRegistry(instance({ create: endedBus }))
    registry.get('a')
    await registry.close()
  },
  async createLogBus(instance) {
    const bus = await createLogBus(minimalLog(), instance({ ringSize: 1, onDiagnostic: noop }))
    await bus.publish({ type: '' })
    await bus.close()
  },
  sseResponse: (instance) =>
    sseResponse(
      endedBus(),
      get(),
      instance({ snapshot, filter, format: () => '', onOpen: noop, onClose: noop }),
    ).text(),
  'sseResponse without a stream': (instance) =>
    sseResponse(
      endedBus(),
      get('e:0'),
      instance({ cursorBlocks: false, filter: () => false, onClose: noop }),
    ),
  channels(instance) {
    const source = instance({ bus: endedBus(), snapshot, filter, onOpen: noop, onClose: noop })
    const { channel, close } = connectChannels(URL, instance({ fetch: channelFetch(() => source), headers }))
    return drain(connectBus(channel('a'), instance({ onOpen: noop }))).finally(close)
  },
  'a channel without a stream'(instance) {
    const source = instance({ bus: endedBus(), onClose: noop })
    const { channel, close } = connectChannels(URL, { fetch: channelFetch(() => source) })
    return drain(connectBus(channel('a'), { lastEventId: 'e:1' })).finally(close)
  },
  connectBus: (instance) => drain(connectBus(URL, instance({ fetch, headers, onOpen: noop }))),
  watchBus: (instance) => onTestFinished(watchBus(URL, instance({ fetch, onEvent: noop, onStatus: noop }))),
  createStore: (instance) =>
    onTestFinished(createStore(URL, instance({ fetch, headers, initial: 0, reduce: () => 1 })).close),
}

it.each(Object.entries(USES))('%s uses the getters and methods of a class instance', async (_, use) => {
  const unused = new Set<object>()
  const unbound: string[] = []
  await use((options) => {
    class Base {}
    const instance = new (class extends Base {})()
    for (const [name, value] of Object.entries(options)) {
      function member(this: unknown, ...args: unknown[]): unknown {
        unused.delete(member)
        if (this !== instance) unbound.push(name)
        return typeof value === 'function' ? value(...args) : value
      }
      unused.add(member)
      Object.defineProperty(
        Base.prototype,
        name,
        typeof value === 'function' ? { value: member } : { get: member },
      )
    }
    return instance as typeof options
  })
  await until(() => unused.size === 0, 'every option is used')
  expect(unbound).toEqual([])
})

it.each<[string, (given: typeof fetch) => object]>([
  [
    'a field',
    (given) =>
      new (class {
        fetch = given
      })(),
  ],
  [
    'a getter',
    (given) =>
      new (class {
        get fetch() {
          return given
        }
      })(),
  ],
  ['inherited defaults', (given) => Object.create({ fetch: given })],
])('does not bind a function from %s', async (_, optionsWith) => {
  const receivers: unknown[] = []
  const options = optionsWith(function (this: unknown) {
    receivers.push(this)
    return fetch()
  })
  await drain(connectBus(URL, options))
  expect(receivers).toEqual([undefined])
})

it.each([
  [
    'resumingFetch',
    (respond) => resumingFetch({ fetch: async (url, init) => respond(new Request(url, init)) }),
  ],
  ['faultyFetch', (respond) => faultyFetch(respond)],
] as [string, (respond: (request: Request) => Response) => typeof globalThis.fetch][])(
  '%s keeps the members of a Request that is given as init',
  async (_, create) => {
    const send = create(({ method, credentials, redirect }) =>
      Response.json({ method, credentials, redirect }),
    )
    const members = { method: 'POST', credentials: 'include', redirect: 'error' } as const
    expect(await (await send(URL, new Request(URL, members))).json()).toEqual(members)
  },
)
