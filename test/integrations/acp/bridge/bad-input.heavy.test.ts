import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { createAcpHttpStream, createAcpWebSocketStream } from '../../../../src/integrations/acp/index.ts'
import { METHODS } from '../../../../src/integrations/acp/protocol.ts'
import { UPDATES } from '../../../../src/integrations/acp/updates.ts'
import { INITIALIZE, JSON_HEADERS, scene } from '../../../support/acp/bridge.ts'
import { isResponseTo, userOf } from '../../../support/acp/client.ts'
import { deploy, isCall } from '../../../support/acp/deployment.ts'
import { overWebSocket, SocketEnd, TRANSPORTS } from '../../../support/acp/wires.ts'
import { runs } from '../../../support/runs.ts'
import { nested, nestedJson, suggestionsOf } from '../../../support/session/input.ts'
import { until } from '../../../support/until.ts'
import { rawSocket } from './raw-socket.ts'

const TOO_DEEP = { error: { data: { code: 'too_deep' } } }

describe.each([513, 100_000])('a message nested %d levels deep', (depth) => {
  const frame = (method: string) =>
    `{"jsonrpc":"2.0","id":1,"method":"${method}","params":${nestedJson(depth - 1)}}`

  it('is rejected by the bridge before it starts or reaches an agent', async () => {
    const server = scene()
    const response = await server.request('POST', JSON_HEADERS, frame('initialize'))
    expect([response.status, await response.json()]).toMatchObject([400, TOO_DEEP])
    expect((await rawSocket(server, frame('initialize'))).read).toMatchObject([TOO_DEEP])
    const { write, read } = await rawSocket(server)
    write(frame('_deep'))
    await until(() => read.length > 1)
    expect(read[1]).toMatchObject({ id: 1, ...TOO_DEEP })
    expect(server.agents.flatMap(({ received }) => received)).toHaveLength(1)
  })

  it.each(TRANSPORTS)('leaves nobody waiting over %s, in either direction', async (_, connect) => {
    const { page, agent } = deploy(connect)
    const user = await page()
    const deep = nested(depth - 1)
    expect(await user.request('_deep', deep)).toMatchObject(TOO_DEEP)
    const response = user.request('_at_limit', nested(511))
    agent().respond(await agent().receives('_at_limit'), deep)
    expect(await response).toMatchObject(TOO_DEEP)
    agent().send(
      { method: '_deep', params: deep },
      { id: 'a', method: '_deep', params: deep },
      { id: 'b', method: '_at_limit', params: nested(511) },
    )
    expect(await agent().receives('a')).toMatchObject(TOO_DEEP)
    await user.receives(isCall('_at_limit'))
    await user.send({ id: 'b', result: deep })
    expect(await agent().receives('b')).toMatchObject(TOO_DEEP)
    expect(user.received.filter(isCall('_deep'))).toEqual([])
  })
})

it('closes a socket that sends invalid frames and never reads the errors', async () => {
  const { socket, write, read } = await rawSocket(scene({ limits: { maxPendingRequests: 3 } }))
  socket.bufferedAmount = 1
  for (let n = 0; n < 10; n++) write('{')
  await until(() => socket.readyState > 1)
  expect(read.filter(({ error }) => error)).toHaveLength(3)
})

it.each([
  ['a Buffer', Buffer.from],
  ['an ArrayBuffer', (json: string) => new TextEncoder().encode(json).buffer],
  ['a Blob', (json: string) => new Blob([json])],
])('ignores a binary frame that arrives as %s, unless it exceeds `maxBodyBytes`', async (_, encode) => {
  const server = scene({ limits: { maxBodyBytes: 100 } })
  const { write, read, socket } = await rawSocket(server, encode('{'), JSON.stringify(INITIALIZE))
  write(encode('{'))
  write(encode('{"jsonrpc":"2.0","method":"_binary"}'))
  write('{"jsonrpc":"2.0","method":"_text"}')
  await server.agents[0]?.receives('_text')
  expect(server.agents[0]?.received.map(({ method }) => method)).toEqual(['initialize', '_text'])
  expect(read).toMatchObject([{ id: 0, result: {} }])
  write(encode(' '.repeat(101)))
  await until(() => socket.readyState > 1)
})

it('responds to invalid text frames with coded errors', async () => {
  const { write, read } = await rawSocket(scene())
  for (const text of ['{', '[]', '7']) write(text)
  await until(() => read.length === 4)
  expect(read.slice(1)).toMatchObject(
    [-32700, -32600, -32600].map((code) => ({
      id: null,
      error: { code, data: { code: 'invalid_message' } },
    })),
  )
})

it('gives each socket its own connection if one upgrade is used twice', async () => {
  const { bridge } = scene()
  const accept = await bridge.handleUpgrade(new Request('http://host/acp'))
  const reusing = { bridge: { ...bridge, handleUpgrade: async () => accept } }
  await rawSocket(reusing)
  await rawSocket(reusing)
  expect(bridge.stats().connections).toBe(2)
})

it('measures the depth of the JSON that a message has, and rejects a cycle', async () => {
  const { page, agent } = deploy(overWebSocket)
  const user = await page()
  const cycle: Record<string, unknown> = {}
  cycle.self = cycle
  agent().send(
    { id: 'cycle', method: '_x', params: cycle },
    { id: 'deep', method: '_x', params: { toJSON: () => nested(512) } },
    { method: '_flat', params: { cycle, toJSON: () => ({ n: 1 }) } },
  )
  expect((await user.receives(isCall('_flat'))).params).toEqual({ n: 1 })
  for (const id of ['cycle', 'deep']) expect(await agent().receives(id)).toMatchObject(TOO_DEEP)
})

it('warns of misspelled options', () => {
  const suggestions = suggestionsOf(() => {
    scene({ onDiagnostics() {}, limits: { maxAgent: 1 } } as object)
    createAcpHttpStream('http://127.0.0.1/acp', { header: {} } as object)
    overWebSocket(scene(), { maxRetry: 1 } as object)
  })
  expect(suggestions).toEqual(['onDiagnostic', 'maxAgents', 'headers', 'maxRetryMs'])
})

it.each(['authorise', 'allowedOrigin', 'allowedHost'])('throws for the misspelled guard %s', (name) => {
  expect(() => scene({ [name]: [] })).toThrow(expect.objectContaining({ code: 'invalid_argument' }))
})

describe('arbitrary frames', () => {
  const RUNS = runs(40)
  // Converting the first constant to a string or a number throws.
  const junk = fc.oneof(
    fc.jsonValue({ maxDepth: 2 }),
    fc.constantFrom({ toString: 0, valueOf: 0 }, null, [null], '__proto__', 'DEEP'),
  )
  const mostly = (usual: fc.Arbitrary<unknown>) =>
    fc.oneof({ weight: 5, arbitrary: usual }, { weight: 1, arbitrary: junk })
  const oneOf = (...values: unknown[]) => mostly(fc.constantFrom(...values))
  const some = (fields: Record<string, fc.Arbitrary<unknown>>) =>
    mostly(fc.record(fields, { requiredKeys: [] }))
  const id = oneOf(1, 2, '1', null)
  const sessionId = oneOf('s', 's', 'child', '', '\n')
  const params = some({
    sessionId,
    requestId: id,
    update: some({
      sessionUpdate: oneOf(...Object.keys(UPDATES)),
      sessionId,
      content: junk,
      configOptions: junk,
    }),
    ...Object.fromEntries(
      [
        'prompt',
        'mcpServers',
        'serverId',
        'configOptions',
        'protocolVersion',
        'clientCapabilities',
        'resume',
        '_meta',
      ].map((name) => [name, junk]),
    ),
  })
  const method = fc.oneof(
    oneOf(...Object.keys(METHODS)),
    oneOf(
      'initialize',
      'session/update',
      'session/load',
      'session/prompt',
      '_resumable_bus/resume',
      '_resumable_bus/turn',
    ),
  )
  const jsonrpc = oneOf('2.0')
  const json = fc
    .oneof(
      some({ jsonrpc, id, method, params, received: junk }),
      some({ jsonrpc, id, result: params, error: junk }),
    )
    .map((value) => JSON.stringify(value).replaceAll('"DEEP"', nestedJson(20_000)))
  const frames = fc.array(fc.oneof(json, json, json, fc.string()), { minLength: 5, maxLength: 20 })
  const LAST = { jsonrpc: '2.0', id: 'last', method: 'session/list' }

  it('over HTTP get a status, and the connection still works', () =>
    fc.assert(
      fc.asyncProperty(frames, async (texts) => {
        const { server } = deploy(overWebSocket)
        const client = await server.initialize()
        const { own } = await client.newSession()
        const connection = { 'acp-connection-id': client.id }
        for (const text of texts) {
          for (const headers of [{}, connection, { ...connection, 'acp-session-id': 's' }]) {
            expect([200, 202, 400]).toContain(
              (await server.request('POST', { ...JSON_HEADERS, ...headers }, text)).status,
            )
          }
        }
        await client.post(LAST)
        await own.until(({ messages }) => messages.some(({ id, result }) => id === 'last' && result))
      }),
      RUNS,
    ))

  it('over WebSocket get a result or a coded error, and the connection still works', () =>
    fc.assert(
      fc.asyncProperty(frames, async (texts) => {
        const { server } = deploy(overWebSocket)
        const { write, read } = await rawSocket(server)
        await Promise.all(texts.map((text) => rawSocket(server, text)))
        for (const text of [...texts, JSON.stringify(LAST)]) write(text)
        await until(() => read.some(isResponseTo('last')))
        expect(read.find(isResponseTo('last'))).toHaveProperty('result')
        for (const { error } of read) if (error) expect(error.code).toBeTypeOf('number')
      }),
      RUNS,
    ))

  it.each(TRANSPORTS)('from an agent break neither the bridge nor a client over %s', (_, connect) =>
    fc.assert(
      fc.asyncProperty(fc.array(json, { minLength: 5, maxLength: 20 }), async (texts) => {
        const { page, agent } = deploy(connect)
        const user = await page('session/new')
        for (const id of [1, 2]) await user.send({ id, method: '_pending', params: { sessionId: 's' } })
        for (const text of texts) agent().sendRaw(JSON.parse(text))
        expect(await user.request('session/list')).toHaveProperty('result')
        expect((await page('session/load')).opened).toHaveProperty('result')
      }),
      RUNS,
    ),
  )

  it('from a server do not keep either client from reading the next message', () =>
    fc.assert(
      fc.asyncProperty(frames, async (texts) => {
        const initialized = JSON.stringify({ id: 0, result: { _meta: { 'resumable-bus': { resume: 'c' } } } })
        const all = [...texts, JSON.stringify(LAST)]
        class Socket extends SocketEnd {
          constructor() {
            super()
            this.tell('open')
          }
          override send(text: string): void {
            if (JSON.parse(text).method === 'initialize')
              for (const data of [initialized, ...all]) this.tell('message', { data })
          }
        }
        async function fetch(_: string, { method = 'GET' }: RequestInit): Promise<Response> {
          if (method !== 'GET')
            return new Response(initialized, { status: 202, headers: { 'acp-connection-id': 'c' } })
          const events = new TextEncoder().encode(all.map((text) => `data: ${text}\n\n`).join(''))
          return new Response(new ReadableStream({ start: (body) => body.enqueue(events) }), {
            headers: { 'content-type': 'text/event-stream' },
          })
        }
        for (const stream of [
          createAcpHttpStream('http://host/acp', { fetch }),
          createAcpWebSocketStream('http://host/acp', { WebSocket: Socket }),
        ]) {
          const user = userOf(stream)
          await user.send(INITIALIZE)
          expect(await user.receives(({ id }) => id === 'last')).toEqual(LAST)
        }
      }),
      RUNS,
    ))
})

it.each([createAcpHttpStream, createAcpWebSocketStream])('%o rejects null for its options', (create) => {
  expect(() => create('http://127.0.0.1/', null as never)).toThrow(
    expect.objectContaining({ code: 'invalid_argument' }),
  )
})
