/* The warnings are printed once per process, so this file needs its own. */

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus, connectChannels, connectSse, watchBus } from '../../src/client/index.ts'
import { AwaitService, bridgePort, handleEvents, startRouter } from '../../src/extensions/router/index.ts'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import { EventBus, followBus, readHistory } from '../../src/index.ts'
import { SessionRegistry } from '../../src/server/session/index.ts'
import { channelsResponse, sseResponse, sseTransport } from '../../src/server/web/index.ts'
import { assertReplayInvariants } from '../../src/testing/index.ts'

const NAMES = ['lastEventId', 'cursor', 'from', 'since', 'after']
const url = 'http://localhost/events?channels=[["a"]]'
const client = { signal: AbortSignal.abort(), fetch: async () => new Response(null, { status: 204 }) }
const state = { initial: 0, reduce: () => 0 }
const handle = () => {}
const bus = new EventBus()
bus.publish({ type: 'said' })
bus.end()

function attach(options: object) {
  const session = new SessionRegistry().create({ id: 'a', bus: new EventBus() })
  session.attach(sseTransport(new Request(url)).transport, options)
  session.close()
}

function spyOnWarnings() {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  return warn
}

test("a field of a handler's class is no position", () => {
  const warn = spyOnWarnings()
  class Mailer {
    pattern = 'order'
    from = 'shop@example.com'
    handle = handle
  }
  startRouter(bus, { handlers: [new Mailer()] })
  expect(warn).not.toHaveBeenCalled()
})

describe.each<[reader: string, own: string[], rejected: string[], read: (options: object) => unknown]>([
  ['subscribe', ['lastEventId', 'from'], [], (options) => bus.subscribe(options)],
  ['followBus', ['cursor', 'from'], ['lastEventId'], (options) => followBus(bus, options)],
  ['readHistory', ['after'], [], (options) => readHistory(bus, options)],
  ['handleEvents', ['lastEventId'], [], (options) => handleEvents(bus, options, handle)],
  [
    'startRouter',
    [],
    [],
    (options) => startRouter(bus, { handlers: [{ pattern: '*', handle }], ...options }),
  ],
  [
    "a router's handler",
    [],
    [],
    (options) => startRouter(bus, { handlers: [{ pattern: '*', handle, ...options }] }),
  ],
  [
    'AwaitService',
    ['since'],
    [],
    (options) => new AwaitService(bus).await({ type: 'x', ...options }).catch(handle),
  ],
  ['createProjection', [], [], (options) => createProjection(bus, { ...state, ...options })],
  ['connectBus', ['lastEventId'], [], (options) => connectBus(url, { ...client, ...options })],
  ['connectSse', ['lastEventId'], [], (options) => connectSse(url, { ...client, ...options })],
  ['watchBus', ['lastEventId'], [], (options) => watchBus(url, { ...client, onEvent: handle, ...options })],
  ['createStore', ['lastEventId'], [], (options) => createStore(url, { ...client, ...state, ...options })],
  ['connectChannels', [], ['lastEventId'], (options) => connectChannels(url, options)],
  ['sseResponse', ['from'], ['cursor'], (options) => sseResponse(bus, new Request(url), options).text()],
  [
    'channelsResponse',
    [],
    ['cursor'],
    async (options) => (await channelsResponse(() => ({ bus }), new Request(url), options)).text(),
  ],
  [
    'a channel',
    ['from'],
    [],
    async (options) => (await channelsResponse(() => ({ bus, ...options }), new Request(url))).text(),
  ],
  ['channel', [], [], (options) => Reflect.apply(connectChannels(url).channel, null, ['a', options])],
  ['bridgePort', [], [], (options) => bridgePort(bus, new MessageChannel().port1, options).close()],
  ['attach', ['lastEventId'], [], attach],
  [
    'assertReplayInvariants',
    ['after'],
    [],
    (options) => assertReplayInvariants([], { published: [], ...options }),
  ],
])('%s', (_, own, rejected, read) => {
  test.each(NAMES.filter((name) => ![...own, ...rejected].includes(name)))(
    'warns once about a position as %s',
    async (name) => {
      const warn = spyOnWarnings()
      for (const value of [null, undefined, ...(name === 'cursor' ? ['id', 'epoch', false] : [])])
        await read({ [name]: value })
      for (const ownName of own) await read({ [name]: 0, [ownName]: undefined })
      expect(warn).not.toHaveBeenCalled()
      for (const value of [0, 1]) await read({ [name]: value })
      expect(warn.mock.calls).toEqual([
        [expect.stringMatching(`ignores the option "${name}".*${own[0] ?? ''}.* instead`)],
      ])
    },
  )
})

test('an ignored position has no effect', async () => {
  spyOnWarnings()
  expect(await bus.subscribe({ since: 0 } as object).next()).toMatchObject({ done: true })
})
