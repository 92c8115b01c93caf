import { AcpServer } from '@agentclientprotocol/sdk/experimental/server'
import { describe, expect, it, onTestFinished } from 'vitest'
import { type AgentContext, createAcpBridge } from '../../../../src/integrations/acp/index.ts'
import { MockAgent, scriptedAgent } from '../../../support/acp/agent.ts'
import { INITIALIZE, JSON_HEADERS, scene } from '../../../support/acp/bridge.ts'
import { settle, until, within } from '../../../support/until.ts'

const INITIALIZE_JSON = JSON.stringify(INITIALIZE)

interface OddRequest {
  readonly name: string
  readonly method: string
  readonly headers?: Record<string, string>
  readonly body?: string
  /** Sent with a connection ID. */
  readonly connected?: boolean
}

const prompt = (params: unknown) =>
  JSON.stringify({ jsonrpc: '2.0', id: 5, method: 'session/prompt', params })
const json = { ...JSON_HEADERS }
const stream = { accept: 'text/event-stream' }

const ODD_REQUESTS: OddRequest[] = [
  { name: 'another method', method: 'PUT', body: '{}' },
  { name: 'a POST without a content type', method: 'POST', headers: { 'content-type': '' }, body: '{}' },
  { name: 'a POST of text', method: 'POST', headers: { 'content-type': 'text/plain' }, body: '{}' },
  {
    name: 'a POST with a charset',
    method: 'POST',
    headers: { 'content-type': 'Application/JSON; charset=utf-8' },
    body: '[',
  },
  { name: 'invalid JSON', method: 'POST', headers: json, body: '{"jsonrpc"' },
  { name: 'an empty body', method: 'POST', headers: json, body: '' },
  {
    name: 'a batch',
    method: 'POST',
    headers: json,
    body: `[${INITIALIZE_JSON}]`,
    connected: true,
  },
  { name: 'an empty batch', method: 'POST', headers: json, body: '[]' },
  { name: 'a number', method: 'POST', headers: json, body: '7' },
  { name: 'null', method: 'POST', headers: json, body: 'null' },
  { name: 'a request without a connection', method: 'POST', headers: json, body: prompt({ sessionId: 's' }) },
  {
    name: 'an unknown connection',
    method: 'POST',
    headers: { ...json, 'acp-connection-id': 'nobody' },
    body: prompt({}),
  },
  {
    name: "a session's request without its header",
    method: 'POST',
    headers: json,
    body: prompt({ sessionId: 's' }),
    connected: true,
  },
  {
    name: 'the same request without params',
    method: 'POST',
    headers: json,
    body: prompt(undefined),
    connected: true,
  },
  {
    name: 'a header of another session',
    method: 'POST',
    headers: { ...json, 'acp-session-id': 't' },
    body: prompt({ sessionId: 's' }),
    connected: true,
  },
  {
    name: 'a session id that is too long',
    method: 'POST',
    headers: { ...json, 'acp-session-id': 's'.repeat(1025) },
    body: prompt({ sessionId: 's'.repeat(1025) }),
    connected: true,
  },
  {
    name: 'a request id that is too long',
    method: 'POST',
    headers: json,
    body: JSON.stringify({ jsonrpc: '2.0', id: 'x'.repeat(1025), method: '_x' }),
    connected: true,
  },
  {
    name: 'an object that is not a message',
    method: 'POST',
    headers: json,
    body: '{"hello":1}',
    connected: true,
  },
  {
    name: 'a response to no request',
    method: 'POST',
    headers: json,
    body: '{"jsonrpc":"2.0","id":77,"result":{}}',
    connected: true,
  },
  {
    name: 'a notification',
    method: 'POST',
    headers: json,
    body: '{"jsonrpc":"2.0","method":"_note"}',
    connected: true,
  },
  {
    name: 'a GET that accepts no event stream',
    method: 'GET',
    headers: { accept: 'application/json' },
    connected: true,
  },
  { name: 'a GET without accept', method: 'GET', connected: true },
  { name: 'a GET without a connection', method: 'GET', headers: stream },
  {
    name: 'a GET of an unknown connection',
    method: 'GET',
    headers: { ...stream, 'acp-connection-id': 'nobody' },
  },
  {
    name: 'a GET that asks for a WebSocket',
    method: 'GET',
    headers: { ...stream, upgrade: 'websocket' },
    connected: true,
  },
  {
    name: 'a GET of a session id that is too long',
    method: 'GET',
    headers: { ...stream, 'acp-session-id': 's'.repeat(1025) },
    connected: true,
  },
  { name: 'a DELETE without a connection', method: 'DELETE' },
  { name: 'a DELETE of an unknown connection', method: 'DELETE', headers: { 'acp-connection-id': 'nobody' } },
  { name: 'a DELETE', method: 'DELETE', connected: true },
]

/** The status of the response, and its body if that is JSON. */
async function responseTo(handle: (request: Request) => Promise<Response>, odd: OddRequest) {
  const url = 'http://host/acp'
  const first = await handle(new Request(url, { method: 'POST', headers: json, body: INITIALIZE_JSON }))
  const id = first.headers.get('acp-connection-id') as string
  const headers = { ...odd.headers, ...(odd.connected && { 'acp-connection-id': id }) }
  const { method, body } = odd
  const response = await handle(new Request(url, { method, headers, ...(body !== undefined && { body }) }))
  const isJson = response.headers.get('content-type') === 'application/json'
  return { status: response.status, ...(isJson && { json: await response.json() }) }
}

describe('a request', () => {
  it.each(ODD_REQUESTS)('gets the same status as from the official server: $name', async (odd) => {
    const official = new AcpServer({ agent: scriptedAgent() })
    onTestFinished(() => official.close())
    const { bridge } = scene()
    const expected = await responseTo((request) => official.handleRequest(request), odd)
    const actual = await responseTo((request) => bridge.handleRequest(request), odd)
    expect(actual.status).toBe(expected.status)
    if (expected.json) expect(actual.json).toMatchObject({ id: null, error: { code: -32600 } })
  })

  it.each([
    { name: 'a second time', body: INITIALIZE_JSON, connected: true },
    { name: 'with a null id', body: JSON.stringify({ ...INITIALIZE, id: null }) },
  ])('to initialize gets a 400 $name', async (odd) => {
    const { bridge } = scene()
    const post = { ...odd, method: 'POST', headers: json }
    expect((await responseTo((request) => bridge.handleRequest(request), post)).status).toBe(400)
  })

  it('with another method gets the allowed ones', async () => {
    const response = await scene().request('PATCH', {}, '{}')
    expect([response.status, response.headers.get('allow')]).toEqual([405, 'GET, POST, DELETE'])
  })

  it('with a body above `maxBodyBytes` is rejected, with and without a `Content-Length`', async () => {
    const { request, bridge, agents } = scene({ limits: { maxBodyBytes: 100 } })
    const body = JSON.stringify({ ...INITIALIZE, params: { filler: 'x'.repeat(100) } })
    expect((await request('POST', { ...json, 'content-length': `${body.length}` }, body)).status).toBe(413)
    const init = { method: 'POST', headers: json, body: new Response(body).body, duplex: 'half' }
    expect((await bridge.handleRequest(new Request('http://host/', init as RequestInit))).status).toBe(413)
    expect(agents).toEqual([])
  })

  it('with invalid UTF-8 is rejected', async () => {
    const body = Uint8Array.from([...Buffer.from('{"jsonrpc":"2.0","id":"'), 0xff, ...Buffer.from('"}')])
    expect((await scene().request('POST', json, body)).status).toBe(400)
  })

  it.each([
    ['reads', (request: Request) => request.text()],
    ['locks', (request: Request) => request.body?.getReader()],
  ])('whose body `authorize` %s is rejected as invalid JSON', async (_, take) => {
    const { postInitialize } = scene({
      async authorize(request) {
        await take(request)
        return true
      },
    })
    expect((await postInitialize()).status).toBe(400)
  })
})

describe('initialize', () => {
  it("returns the agent's response, with an unguessable connection ID", async () => {
    const response = await scene().postInitialize()
    expect(await response.json()).toEqual({ jsonrpc: '2.0', id: 0, result: { protocolVersion: 1 } })
    expect(response.headers.get('acp-connection-id')).toMatch(/^[0-9a-f]{32}$/)
  })

  it.each([
    ['throws', () => Promise.reject(new Error('secret path'))],
    ['returns no streams', () => ({}) as never],
    [
      'returns an agent that exits without output',
      () => {
        const agent = new MockAgent({ responds: false })
        agent.exit()
        return agent.stream
      },
    ],
  ])('fails without revealing the cause if `connectAgent` %s', async (_, connectAgent) => {
    const { postInitialize, bridge } = scene({ connectAgent })
    const response = await postInitialize()
    expect(response.status).toBe(500)
    const error = { code: -32603, message: 'Initialize failed', data: { code: 'not_initialized' } }
    expect(await response.json()).toEqual({ jsonrpc: '2.0', id: 0, error })
    expect(bridge.stats().connections).toBe(0)
  })

  it('closes an agent that has not responded when its client disconnects', async () => {
    const agent = new MockAgent({ responds: false })
    let signal: AbortSignal | undefined
    const { bridge, postInitialize } = scene({
      connectAgent(context) {
        signal = context.signal
        return agent.stream
      },
    })
    const client = new AbortController()
    const responded = postInitialize(client.signal)
    await agent.receives('initialize')
    client.abort()
    await within(responded, 'the response')
    expect([bridge.stats().connections, agent.closed, signal?.aborted]).toEqual([0, true, true])
  })

  it('starts no agent for a client that disconnected while `authorize` ran', async () => {
    const client = new AbortController()
    const { postInitialize, agents } = scene({
      authorize() {
        client.abort()
        return true
      },
    })
    await postInitialize(client.signal)
    expect(agents).toEqual([])
  })

  it('counts as one connection while the agent has not responded', async () => {
    const silent = new MockAgent({ responds: false })
    const agents = [silent, new MockAgent()]
    const { postInitialize } = scene({
      connectAgent: () => (agents.shift() as MockAgent).stream,
      limits: { maxConnections: 2 },
    })
    void postInitialize()
    await silent.receives('initialize')
    expect((await postInitialize()).status).toBe(200)
  })

  it('is rejected above `maxConnections`, until a connection has ended', async () => {
    const { initialize, postInitialize } = scene({ limits: { maxConnections: 2 } })
    const connection = await initialize()
    await initialize()
    const rejected = await postInitialize()
    expect([rejected.status, rejected.headers.get('retry-after')]).toEqual([503, '15'])
    expect(await connection.close()).toBe(202)
    await initialize()
  })
})

describe('initialize, while `connectAgent` is pending', () => {
  /** `finish` makes `connectAgent` resolve. */
  async function pending(limits = {}) {
    const agent = new MockAgent()
    let context: AgentContext | undefined
    let finish!: () => void
    const { bridge, postInitialize } = scene({
      connectAgent(given) {
        context = given
        return new Promise((resolve) => {
          finish = () => resolve(agent.stream)
        })
      },
      limits,
    })
    const client = new AbortController()
    const responded = postInitialize(client.signal)
    await until(() => context !== undefined)
    return { agent, bridge, client, postInitialize, responded, signal: context?.signal, finish }
  }
  type Pending = Awaited<ReturnType<typeof pending>>

  it.each([
    ['the bridge closes', ({ bridge }: Pending) => bridge.close()],
    ['its client disconnects', ({ client }: Pending) => client.abort()],
  ])('fails when %s: the signal aborts, and an agent that starts later is closed', async (_, happens) => {
    const found = await pending()
    await happens(found)
    expect((await within(found.responded, 'the response')).status).toBe(500)
    expect(found.signal?.aborted).toBe(true)
    found.finish()
    await until(() => found.agent.closed)
    expect(found.agent.received).toEqual([])
    expect(found.bridge.stats().connections).toBe(0)
  })

  it('counts as a connection until its client disconnects', async () => {
    const { bridge, client, postInitialize, responded } = await pending({ maxConnections: 1 })
    expect((await postInitialize()).status).toBe(503)
    client.abort()
    await within(responded, 'the response')
    const next = postInitialize()
    await settle()
    await bridge.close()
    expect((await within(next, 'the response')).status).toBe(500)
  })
})

describe('authorize', () => {
  it('sees each request before anything else', async () => {
    const seen: string[] = []
    const { request } = scene({
      authorize(request) {
        seen.push(request.method)
        return false
      },
    })
    for (const method of ['GET', 'PUT', 'DELETE', 'OPTIONS']) {
      expect((await request(method)).status, method).toBe(401)
    }
    expect((await request('POST', {}, 'no JSON')).status).toBe(401)
    expect(seen).toEqual(['GET', 'PUT', 'DELETE', 'OPTIONS', 'POST'])
  })

  it.each([
    ['true', () => true, 200],
    ['a promise of a name', async () => 'ada', 200],
    ['false', () => false, 401],
    ['nothing', () => undefined as never, 401],
    ['an empty name', () => '', 401],
    ['an error', () => Promise.reject(new Error('down')), 401],
    ['a response', () => new Response('no', { status: 429 }), 429],
  ])('returns %s', async (_, authorize, status) => {
    expect((await scene({ authorize }).postInitialize()).status).toBe(status)
  })

  it('hides a connection from everybody but its owner', async () => {
    const { initialize, request } = scene({ authorize: (request) => request.headers.get('who') ?? false })
    const { id } = await initialize({ who: 'ada' })
    const headers = { ...json, ...stream, 'acp-connection-id': id, who: 'eve' }
    expect((await request('GET', headers)).status).toBe(404)
    expect((await request('POST', headers, '{"jsonrpc":"2.0","method":"_x"}')).status).toBe(404)
    expect((await request('DELETE', headers)).status).toBe(404)
    expect((await request('DELETE', { ...headers, who: 'ada' })).status).toBe(202)
  })

  it('names the owner for `connectAgent`', async () => {
    let owner: unknown
    const { postInitialize } = scene({
      authorize: () => 'ada',
      connectAgent(context) {
        owner = context.owner
        return new MockAgent().stream
      },
    })
    expect((await postInitialize()).status).toBe(200)
    expect(owner).toBe('ada')
  })
})

describe('createAcpBridge', () => {
  const connectAgent = () => new MockAgent().stream

  it.each([
    ['connectAgent', undefined],
    ['connectAgent', 7],
    ['authorize', 'yes'],
    ['sessionGraceMs', '1'],
    ['connectionGraceMs', null],
    ['ringSize', '8'],
    ['limits', 3],
    ['heartbeatMs', null],
    ['permissionTimeoutMs', {}],
    ['onDiagnostic', 1],
  ])('rejects a %s of the wrong type', (name, value) => {
    const options = { connectAgent, [name]: value } as never
    expect(() => createAcpBridge(options)).toThrow(new RegExp(`^${name} must be`))
    expect(() => createAcpBridge(options)).toThrow(TypeError)
  })

  it.each([
    ['sessionGraceMs', -1],
    ['connectionGraceMs', Number.NaN],
    ['ringSize', 1.5],
    ['heartbeatMs', -5],
    ['permissionTimeoutMs', -1],
  ])('rejects a %s that is out of range', (name, value) => {
    expect(() => createAcpBridge({ connectAgent, [name]: value })).toThrow(RangeError)
  })

  it.each(['maxConnections', 'maxSessions', 'maxPendingRequests', 'maxBodyBytes', 'maxReplyBytes'])(
    'rejects a %s below 1',
    (name) => {
      expect(() => createAcpBridge({ connectAgent, limits: { [name]: 0 } })).toThrow(
        new RegExp(`^${name} must`),
      )
    },
  )
})

it('a response needs no Acp-Session-Id, unlike a request, and is refused with a wrong one', async () => {
  const { agent, newSession, post } = await scene().initialize()
  const { session, stream } = await newSession()
  agent.requestPermission(session, 'ask')
  await stream.until(({ messages }) => messages.length === 1)
  const response = { id: 'ask', result: { outcome: { outcome: 'cancelled' } } }
  expect(
    await post({ id: 1, method: 'session/prompt', params: { sessionId: session, prompt: [] } }, null),
  ).toBe(400)
  expect(await post(response, 'another')).toBe(400)
  expect(await post(response, null)).toBe(202)
  expect(agent.of('ask')).toMatchObject([response])
})
