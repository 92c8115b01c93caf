/** A request that fails for a reason on the server prints that reason, even if nobody waits for it any more. */

import { describe, expect, test, vi } from 'vitest'
import { WebSocketServer } from 'ws'
import { createAcpBridge } from '../../src/integrations/acp/index.ts'
import { resumable } from '../../src/integrations/fetch/index.ts'
import { serveChannels, toNodeHandler, toNodeUpgradeHandler } from '../../src/server/node/index.ts'
import { type ChannelResolver, channelsResponse } from '../../src/server/web/index.ts'
import { pass } from '../support/clock.ts'
import { useConsole } from '../support/console.ts'
import { command, keyed } from '../support/fetch/requests.ts'
import { fakeExchange, HeldSocket } from '../support/http/fakes.ts'
import { serve } from '../support/http/server.ts'
import { settle, until } from '../support/until.ts'

const printed = useConsole()

const outage = () =>
  Object.assign(new Error('could not connect', { cause: new Error('ECONNREFUSED') }), {
    code: 'backend_unavailable',
  })
const ONE_CAUSE = [expect.stringContaining('ECONNREFUSED')]

function failingLater() {
  let fail!: (error: unknown) => void
  const promise = new Promise<never>((_, reject) => (fail = reject))
  return { promise, fail }
}

describe('an error that arrives too late', () => {
  type Wait = (promise: Promise<never>) => Promise<unknown>

  const channel =
    (resolverOf: (promise: Promise<never>) => ChannelResolver, how: 'timeout' | 'disconnect'): Wait =>
    async (promise) => {
      const request = new Request(`http://host/?channels=${encodeURIComponent('[["a"],["b"]]')}`)
      const response = await channelsResponse(resolverOf(promise), request, { onError() {} })
      const reader = response.body?.getReader()
      void reader?.read()
      await (how === 'timeout' ? pass(10_000) : reader?.cancel())
    }

  const WAITS: Record<string, Wait> = {
    async toNodeHandler(promise) {
      const signals: AbortSignal[] = []
      const server = await serve(toNodeHandler(({ signal }) => (signals.push(signal) && promise) as never))
      const client = server.connect()
      await until(() => signals.length > 0)
      client.destroy()
      await until(() => signals[0]?.aborted === true)
    },
    async toNodeUpgradeHandler(promise) {
      const socket = new HeldSocket()
      const { req } = fakeExchange()
      const upgrade = toNodeUpgradeHandler(() => promise, new WebSocketServer({ noServer: true }))
      void upgrade(req, socket, Buffer.alloc(0))
      socket.destroy()
      await settle()
    },
    'a resolver that has timed out': channel((promise) => () => promise, 'timeout'),
    'a bus that has timed out': channel((bus) => () => ({ bus }), 'timeout'),
    'a bus whose client has left': channel((bus) => () => ({ bus }), 'disconnect'),
  }

  describe.each(Object.entries(WAITS))('for %s', (_, wait) => {
    test.each([
      ['is printed once if it is an outage', outage, ONE_CAUSE],
      ['is otherwise taken for the result of leaving', () => new Error('aborted'), []],
    ])('%s', async (_, errorOf, expected) => {
      const { promise, fail } = failingLater()
      await wait(promise)
      fail(errorOf())
      await settle()
      expect(printed).toEqual(expected)
    })
  })

  test('is not one that has reached onError', async () => {
    const { promise, fail } = failingLater()
    const onError = vi.fn()
    const request = new Request(`http://host/?channels=${encodeURIComponent('[["a"]]')}`)
    const response = await channelsResponse(() => ({ bus: promise }), request, { onError })
    fail(outage())
    await response.text()
    await settle()
    expect([onError.mock.calls.length, printed]).toEqual([1, []])
  })
})

describe('resumable', () => {
  const respond = () => new Response('hello')

  test.each(['start', 'resume', 'replay', 'stop'] as const)(
    'prints the outage behind the 503 of a %s',
    async (verb) => {
      const route = resumable(respond, { open: () => Promise.reject(outage()) })
      const isNamed = verb === 'replay' || verb === 'stop'
      const response = await (isNamed ? route[verb](keyed(), 'chat') : route(keyed(command(verb))))
      expect([response.status, printed]).toEqual([503, ONE_CAUSE])
    },
  )

  // biome-ignore lint/suspicious/noExplicitAny: these are mistakes.
  test.each<[string, string, (body: any) => string, string | undefined]>([
    ['a missing property', '{}', (body) => body.chat.id, "reading 'id'"],
    ['a property from the body', '{"id":"secret"}', (body) => body.chats[body.id], 'properties of undefined'],
    ['a wrong result', '{"id":["secret"]}', (body) => body.id, 'the result of nameOf'],
    ['a message that quotes the body', '"secret"', (body) => `${'id' in body}`, 'printed-causes'],
    ['a body that looks like a stack', '"\\nat secret:1:1\\n"', (body) => (body.id = 'a'), 'printed-causes'],
    ['malformed JSON', '{secret', (body) => body, undefined],
  ])('prints only the mistakes of nameOf, without the body: %s', async (_, body, nameIn, shown) => {
    const nameOf = Object.assign(async (request: Request) => nameIn(await request.json()), {
      toString: () => `${nameIn}`,
    })
    const route = resumable(respond, { ownerOf: () => 'ann', nameOf })
    const response = await route(new Request(keyed(), { method: 'POST', body }))
    expect([response.status, printed]).toEqual([400, shown ? [expect.stringContaining(shown)] : []])
    expect(printed.join()).not.toContain('secret')
  })
})

describe('a body that was already read', () => {
  const { handleRequest } = createAcpBridge({ connectAgent: () => new TransformStream() })
  const HANDLERS = {
    'the ACP bridge': handleRequest,
    channelsResponse: (request: Request) => channelsResponse(() => undefined, request),
  }
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{' }
  const EXPECTED = [400, [expect.stringContaining('already been read')]]

  test.each(Object.entries(HANDLERS))('is printed by %s, unlike a malformed one', async (_, handle) => {
    expect([(await handle(new Request('http://host/', init))).status, printed]).toEqual([400, []])
    const request = new Request('http://host/', init)
    await request.text()
    expect([(await handle(request)).status, printed]).toEqual(EXPECTED)
  })

  test.each<[string, Parameters<typeof serve>[0]]>([
    ['the ACP bridge', toNodeHandler(handleRequest)],
    ['serveChannels', (req, res) => serveChannels(() => undefined, req, res)],
  ])('by Node middleware is printed by %s', async (_, listener) => {
    const server = await serve((req, res) => req.toArray().then(() => listener(req, res)), {
      readsBody: true,
    })
    expect([(await server.open(init)).status, printed]).toEqual(EXPECTED)
  })
})

test.each([
  ['1.1', [expect.stringContaining('rawHeaders')]],
  ['1.0', []],
])('a handler never gets `req.headers` in place of rawHeaders, in HTTP/%s', async (httpVersion, expected) => {
  const { req, res } = fakeExchange({ headers: { authorization: 'ada' } })
  let seen: unknown
  await toNodeHandler(({ headers }) => {
    seen = [...headers]
    return new Response(null)
  })(Object.assign(req, { httpVersion }), res)
  expect([seen, printed]).toEqual([[], expected])
})
