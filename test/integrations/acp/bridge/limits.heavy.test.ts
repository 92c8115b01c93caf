import { describe, expect, it } from 'vitest'
import type { AcpLimits } from '../../../../src/integrations/acp/index.ts'
import { type Message, MockAgent } from '../../../support/acp/agent.ts'
import { INITIALIZE, type Scene, scene } from '../../../support/acp/bridge.ts'
import { settle, until } from '../../../support/until.ts'
import { rawSocket } from './raw-socket.ts'

/** A client without limits of its own. */
interface RawClient {
  /** Resolves with how the bridge has rejected the message, or with `accepted`. */
  send(message: Message): Promise<string>
  /** Everything that the client has read. */
  received(): Message[]
  /** Starts to read a session, as a client does for one that it uses. */
  follow(sessionId: string): Promise<void>
  close(): Promise<void>
}

const REJECTIONS = {
  idTooLong: { HTTP: '400', WebSocket: 'invalid_request' },
  alreadyInitialized: { HTTP: '400', WebSocket: 'invalid_request' },
  // Over HTTP, it is the retry of a POST.
  duplicateId: { HTTP: 'accepted', WebSocket: 'invalid_request' },
  tooManyRequests: { HTTP: '429', WebSocket: 'too_many_requests' },
  tooManySessions: { HTTP: '409', WebSocket: 'session_limit_exceeded' },
  backlogFull: { HTTP: '429', WebSocket: 'closed 1013' },
  tooLarge: { HTTP: '413', WebSocket: 'closed 1009' },
}

async function overHttp(server: Scene): Promise<RawClient> {
  const connection = await server.initialize()
  const streams = [await connection.get()]
  return {
    async send(message) {
      // The POST stays pending until the agent has read the message.
      const status = await Promise.race([connection.post(message), settle().then(() => 202)])
      return status === 202 ? 'accepted' : `${status}`
    },
    received: () => streams.flatMap(({ messages }) => messages),
    follow: async (sessionId) => void streams.push(await connection.get(sessionId, 0)),
    close: async () => void (await connection.close()),
  }
}

async function overWebSocket(server: Scene): Promise<RawClient> {
  const { socket, read, write } = await rawSocket(server)
  let closed: string | undefined
  socket.addEventListener('close', ({ code }: Message) => {
    closed = `closed ${code}`
  })
  return {
    async send(message) {
      const count = read.length
      write(JSON.stringify({ jsonrpc: '2.0', ...message }))
      await settle()
      const rejection = read.slice(count).find(({ id, error }) => id === message.id && error)
      return closed ?? rejection?.error.data.code ?? 'accepted'
    },
    received: () => read.slice(1),
    follow: async () => {},
    close: async () => socket.close(1000),
  }
}

const FAILURE = { error: { code: -32002, message: 'not found' } }
const call = (id: unknown, method: string, sessionId?: string) => ({ id, method, params: { sessionId } })

describe.each([
  ['HTTP', overHttp],
  ['WebSocket', overWebSocket],
] as const)('over %s', (transport, connect) => {
  const rejected = (reason: keyof typeof REJECTIONS) => REJECTIONS[reason][transport]

  /** The agent responds only to `initialize` by itself. */
  async function start(limits: AcpLimits, write: () => unknown = () => {}) {
    const server = scene({ limits }, () => new MockAgent({ write }))
    const client = await connect(server)
    const agent = server.agents[0] as MockAgent
    const responseTo = async (id: unknown) => {
      const find = () => client.received().find((message) => message.id === id && !message.method)
      await until(() => find() !== undefined, `the response to ${id}`)
      return find()
    }
    let nextId = 100
    /** Sends a request, has the agent respond, and resolves with what the client reads. */
    async function exchange(method: string, sessionId?: string, response: object = { result: {} }) {
      const id = nextId++
      expect(await client.send(call(id, method, sessionId))).toBe('accepted')
      if (sessionId !== undefined) await client.follow(sessionId)
      agent.send({ id, ...response })
      return responseTo(id)
    }
    return { ...server, ...client, agent, exchange, responseTo }
  }

  describe('`maxIdLength`', () => {
    it('applies to the request IDs and session IDs of a client', async () => {
      const { send, agent } = await start({ maxIdLength: 4 })
      expect(await send(call('12345', '_x'))).toBe(rejected('idTooLong'))
      expect(await send(call(1, '_x', '12345'))).toBe(rejected('idTooLong'))
      await send({ method: '_x', params: { sessionId: '12345' } })
      expect(await send(call('1234', '_x', '1234'))).toBe('accepted')
      expect(agent.of('_x')).toMatchObject([{ id: '1234' }])
    })

    it('applies to the session IDs of an agent', async () => {
      const { exchange, agent, received, diagnostics } = await start({ maxIdLength: 4 })
      agent.chunk('12345', 'unreachable')
      const response = await exchange('session/new', undefined, { result: { sessionId: '12345' } })
      expect(response.error).toMatchObject({ code: -32603, data: { code: 'invalid_message' } })
      expect(received()).toEqual([response])
      expect(diagnostics.map(({ type }) => type)).toContain('message_dropped')
    })

    it('does not apply to the request IDs of an agent', async () => {
      const { send, agent, received } = await start({ maxIdLength: 4 })
      agent.send({ id: '12345', method: '_ask' })
      await until(() => received().length > 0)
      expect(await send({ id: '12345', result: {} })).toBe('accepted')
      await agent.receives('12345')
    })
  })

  describe('`maxPendingRequests`', () => {
    it('rejects a further request until the agent has responded to one', async () => {
      const { send, agent, responseTo, bridge } = await start({ maxPendingRequests: 1 })
      expect(await send(call(1, '_x'))).toBe('accepted')
      expect(await send(call(2, '_x'))).toBe(rejected('tooManyRequests'))
      expect(await send({ method: '_note' })).toBe('accepted')
      expect(bridge.stats().pending).toBe(1)
      agent.respond({ id: 1 })
      await responseTo(1)
      expect(await send(call(2, '_x'))).toBe('accepted')
      expect(agent.of('_x').map(({ id }) => id)).toEqual([1, 2])
    })

    it('rejects a further message of any kind while the agent does not read', async () => {
      const { send } = await start({ maxPendingRequests: 2 }, () => new Promise(() => {}))
      for (let n = 0; n < 2; n++) expect(await send({ method: '_note' })).toBe('accepted')
      expect(await send({ method: '_note' })).toBe(rejected('backlogFull'))
    })

    it.each([1, 2])('of %d cannot be bypassed by reusing an ID', async (maxPendingRequests) => {
      const { send, agent } = await start({ maxPendingRequests })
      await send(call(1, '_x'))
      expect(await send(call(1, '_x'))).toBe(rejected('duplicateId'))
      expect(agent.of('_x')).toHaveLength(1)
    })
  })

  describe('`maxSessions`', () => {
    const CREATED = { result: { sessionId: 'a' } }

    it.each([
      ['created', 'session/new', undefined, CREATED],
      ['loaded', 'session/load', 'a', undefined],
      ['resumed', 'session/resume', 'a', undefined],
      ['prompted', 'session/prompt', 'a', undefined],
    ])('counts a session that was %s', async (_, method, sessionId, response) => {
      const { exchange, send, bridge } = await start({ maxSessions: 1 })
      await exchange(method, sessionId, response)
      expect(await send(call(1, 'session/load', 'b'))).toBe(rejected('tooManySessions'))
      expect(await send(call(2, '_x', 'a'))).toBe('accepted')
      expect(bridge.stats().sessions).toBe(1)
    })

    it('counts a session while any request for it is pending', async () => {
      const { exchange, send } = await start({ maxSessions: 1 })
      await send(call(1, 'session/load', 'a'))
      await exchange('session/status', 'a')
      expect(await send(call(2, 'session/load', 'b'))).toBe(rejected('tooManySessions'))
    })

    it.each([
      ['a failed load', 'session/load', FAILURE],
      ['a failed resume', 'session/resume', FAILURE],
      ['a failed prompt', 'session/prompt', FAILURE],
      ['an inspection', 'session/status', undefined],
      ['an inspection whose result names it', 'session/status', CREATED],
    ])('does not count a session after %s', async (_, method, response) => {
      const { exchange, bridge } = await start({ maxSessions: 1 })
      await exchange(method, 'a', response)
      expect(await exchange('session/load', 'b')).toHaveProperty('result')
      expect(bridge.stats().sessions).toBe(1)
    })

    it('does not count the source of a fork', async () => {
      const { exchange } = await start({ maxSessions: 2 })
      await exchange('session/fork', 'source', CREATED)
      expect(await exchange('session/load', 'b')).toHaveProperty('result')
    })

    it.each([
      ['session/status', undefined],
      ['session/prompt', FAILURE],
      ['session/close', FAILURE],
    ])('still counts an open session after %s responds with %j', async (method, response) => {
      const { exchange, send } = await start({ maxSessions: 1 })
      await exchange('session/new', undefined, CREATED)
      await exchange(method, 'a', response)
      expect(await send(call(1, 'session/load', 'b'))).toBe(rejected('tooManySessions'))
    })

    it('does not count a closed session, even if its prompt ends later', async () => {
      const { exchange, send, agent, responseTo } = await start({ maxSessions: 1 })
      await exchange('session/new', undefined, CREATED)
      await send(call(1, 'session/prompt', 'a'))
      await exchange('session/close', 'a')
      agent.respond({ id: 1 }, { stopReason: 'cancelled' })
      await responseTo(1)
      expect(await exchange('session/load', 'b')).toHaveProperty('result')
    })

    it('counts a session whose load was sent before the response to its close', async () => {
      const { send, follow, agent, responseTo } = await start({ maxSessions: 1 })
      await send(call(1, 'session/close', 'a'))
      await send(call(2, 'session/load', 'a'))
      await follow('a')
      for (const id of [1, 2]) agent.respond({ id }, {})
      await responseTo(2)
      expect(await send(call(3, 'session/load', 'b'))).toBe(rejected('tooManySessions'))
    })

    it('allows an inspection at the limit', async () => {
      const { exchange } = await start({ maxSessions: 1 })
      await exchange('session/new', undefined, CREATED)
      expect(await exchange('session/status', 'b')).toHaveProperty('result')
    })

    it('replaces a response that creates one session too many with an error', async () => {
      const { exchange } = await start({ maxSessions: 1 })
      await exchange('session/new', undefined, CREATED)
      const { error } = await exchange('session/new', undefined, { result: { sessionId: 'b' } })
      expect(error).toMatchObject({ code: -32603, data: { code: 'session_limit_exceeded' } })
    })
  })

  it('`maxBodyBytes` counts bytes, not characters', async () => {
    const message = (text: string) => ({ jsonrpc: '2.0', method: '_x', params: { text } })
    const fitting = message('€'.repeat(50))
    const { send, agent } = await start({ maxBodyBytes: Buffer.byteLength(JSON.stringify(fitting)) })
    expect(await send(fitting)).toBe('accepted')
    expect(await send(message(`${fitting.params.text}x`))).toBe(rejected('tooLarge'))
    expect(agent.of('_x')).toEqual([fitting])
  })

  it('a second `initialize` never reaches the agent, whatever its form', async () => {
    const { send, agent } = await start({})
    expect(await send({ ...INITIALIZE, id: 1 })).toBe(rejected('alreadyInitialized'))
    for (const form of [{ id: undefined }, { id: {} }, { jsonrpc: undefined }])
      await send({ ...INITIALIZE, ...form })
    expect(agent.of('initialize')).toHaveLength(1)
  })

  it('a connection reports its start and its end once, and leaves nothing in the stats', async () => {
    const { send, exchange, close, bridge, diagnostics, agent } = await start({})
    await exchange('session/new', undefined, { result: { sessionId: 'a' } })
    await send(call(1, 'session/prompt', 'a'))
    expect(bridge.stats()).toEqual({ connections: 1, sessions: 1, streams: 1, pending: 1 })
    await close()
    await until(() => agent.closed)
    expect(bridge.stats()).toEqual({ connections: 0, sessions: 0, streams: 0, pending: 0 })
    expect(diagnostics.filter(({ type }) => type.startsWith('connection_'))).toMatchObject([
      { type: 'connection_opened' },
      { type: 'connection_closed', reason: 'deleted' },
    ])
  })
})
