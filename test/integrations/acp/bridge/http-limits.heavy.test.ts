import { describe, expect, it } from 'vitest'
import { type Message, MockAgent } from '../../../support/acp/agent.ts'
import { JSON_HEADERS, prompt, scene } from '../../../support/acp/bridge.ts'
import { settle, until } from '../../../support/until.ts'

const CANCELLED = { outcome: { outcome: 'cancelled' } }

describe('an undeliverable agent message', () => {
  it('is dropped and reported, if it is not a message or has an unusable session ID', async () => {
    const { diagnostics, initialize } = scene()
    const { agent, newSession } = await initialize()
    const { session, stream } = await newSession()
    for (const odd of [null, 7, 'text', [], [{ id: 1 }]]) agent.sendRaw(odd)
    agent.send({ method: 'session/update', params: { sessionId: 'x'.repeat(2000) } })
    agent.chunk(session, 'still here')
    await stream.until(({ chunks }) => chunks.length > 0)
    expect(diagnostics.filter(({ type }) => type === 'message_dropped')).toHaveLength(6)
  })

  it('is replaced by an error if it is a response that cannot be serialized', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { own, session, stream } = await newSession()
    await post(prompt(session))
    await post({ id: 2, method: '_x' })
    agent.respond({ id: 1 }, { n: 1n })
    agent.respond({ id: 2 }, { n: 1n })
    agent.chunk(session, 'after')
    await stream.until(({ chunks }) => chunks.includes('after'))
    await own.until(({ messages }) => messages.some(({ id }) => id === 2))
    const message = 'no stream is available to deliver the message'
    const error = { code: -32603, message, data: { code: 'invalid_message' } }
    expect(stream.messages[0]).toEqual({ jsonrpc: '2.0', id: 1, error })
    expect(own.messages.at(-1)).toEqual({ jsonrpc: '2.0', id: 2, error })
  })
})

describe('a session ID', () => {
  it.each(['', ' ', ' s', 's ', 'a\nb', 'a\0', 'naïve 日本', '\ud800', 's'.repeat(1025)])(
    'cannot be %j, which no header can carry: the client gets an error, and agent requests are canceled',
    async (odd) => {
      const { agent, newSession, post, get } = await scene().initialize()
      const { own, stream, session } = await newSession()
      await post({ id: 1, method: '_fork' })
      agent.respond({ id: 1 }, { sessionId: odd })
      await own.until(({ messages }) => messages.some(({ id }) => id === 1))
      expect(own.messages.at(-1)).toMatchObject({ error: { code: -32603 } })
      agent.requestPermission(odd, 'p1')
      expect((await agent.receives('p1')).result).toEqual(CANCELLED)
      agent.chunk(session, 'unharmed')
      await stream.until(({ chunks }) => chunks.includes('unharmed'))
      expect((await get(undefined, own.cursor)).status).toBe(200)
    },
  )

  it.each(['s', 'two words', 'a,b;c="d"', 'né', '__proto__', 'constructor', 's'.repeat(1024)])(
    'can be %j',
    async (odd) => {
      const { agent, newSession, post, get } = await scene().initialize()
      const { own } = await newSession()
      await post({ id: 1, method: 'session/fork', params: { sessionId: odd } })
      await post({ id: 2, method: '_fork' })
      agent.respond({ id: 2 }, { sessionId: odd })
      await own.until(({ messages }) => messages.some(({ id }) => id === 2))
      expect(own.messages.at(-1)).toMatchObject({ result: { sessionId: odd } })
      agent.chunk(odd, 'received')
      await (await get(odd)).until(({ chunks }) => chunks.includes('received'))
    },
  )
})

describe('`maxSessions`', () => {
  it('rejects a GET or POST for a further session with 409', async () => {
    const { get, post } = await scene({ limits: { maxSessions: 2 } }).initialize()
    for (const id of ['a', 'b']) expect((await get(id)).status).toBe(200)
    expect((await get('c')).status).toBe(409)
    expect((await get('a')).status).toBe(200)
    expect(await post(prompt('c'))).toBe(409)
  })

  it('replaces a response that names a further session with an error, and cancels its agent requests', async () => {
    const { agent, newSession, post } = await scene({ limits: { maxSessions: 1 } }).initialize()
    const { own } = await newSession()
    await post({ id: 'second', method: 'session/new', params: {} })
    await own.until(({ messages }) => messages.some(({ id }) => id === 'second'))
    const error = { message: 'no stream is available to deliver the message' }
    expect(own.messages.at(-1)).toMatchObject({ id: 'second', error })
    expect(agent.of('session/new')).toHaveLength(2)
    agent.requestPermission('one too many', 'p1')
    expect((await agent.receives('p1')).result).toEqual(CANCELLED)
  })
})

describe('`maxReplies`', () => {
  it('ends only the stream that has too many unacknowledged responses', async () => {
    const { diagnostics, initialize, bridge } = scene({ limits: { maxReplies: 4 } })
    const { agent, newSession, post, get } = await initialize()
    const { session, stream } = await newSession()
    const other = await get('other')
    stream.disconnect()
    await settle()
    for (let id = 1; id <= 5; id++) {
      await post(prompt(session, id))
      agent.respond({ id }, {})
    }
    await until(() => diagnostics.some(({ type }) => type === 'session_closed'))
    expect((await get(session, 0)).status).toBe(409)
    expect(bridge.stats()).toMatchObject({ connections: 1, sessions: 1 })
    agent.chunk('other', 'unharmed')
    await other.until(({ chunks }) => chunks.length > 0)
  })
})

describe('`maxPendingRequests`', () => {
  it('rejects a further request with 429 until the agent has responded to one', async () => {
    const { agent, newSession, post } = await scene({ limits: { maxPendingRequests: 1 } }).initialize()
    const { session, stream } = await newSession()
    expect(await post(prompt(session, 1))).toBe(202)
    expect(await post(prompt(session, 2))).toBe(429)
    expect(await post({ method: 'session/cancel', params: { sessionId: session } })).toBe(202)
    agent.respond({ id: 1 }, {})
    await stream.until(({ log }) => log.includes('response 1'))
    expect(await post(prompt(session, 2))).toBe(202)
    expect(agent.of('session/prompt').map(({ id }) => id)).toEqual([1, 2])
  })

  it('rejects a further message of any kind with 429 until the agent has read one', async () => {
    let read = () => {}
    const write = () =>
      new Promise<void>((resolve) => {
        read = resolve
      })
    const { initialize } = scene({ limits: { maxPendingRequests: 4 } }, () => new MockAgent({ write }))
    const { agent, post } = await initialize()
    agent.send({ id: 'asked', method: '_ask' })
    const statuses: number[] = []
    const note = (message: Message) => post(message).then((status) => statuses.push(status))
    for (let n = 0; n < 20; n++) void note({ method: '_note', params: { n } })
    await until(() => statuses.length === 16)
    await note({ id: 1, method: '_ask' })
    await note({ id: 'asked', result: {} })
    expect(new Set(statuses)).toEqual(new Set([429]))
    for (let times = 0; times < 4; times++) {
      read()
      await settle()
    }
    // The rejected response left the agent's request pending.
    void note({ id: 'asked', result: {} })
    await agent.receives('asked')
    expect(agent.of('_note').map(({ params }) => params.n)).toEqual([0, 1, 2, 3])
  })
})

describe('a client that floods', () => {
  it('gets its statuses and leaves nothing behind', async () => {
    const { bridge, initialize, request } = scene({ limits: { maxSessions: 4, maxPendingRequests: 8 } })
    const { id, post, get, agent } = await initialize()
    const statuses = new Set<number>()
    for (let n = 0; n < 300; n++) {
      statuses.add((await get(`s${n}`)).status)
      statuses.add(await post(prompt(`s${n}`, n)))
      statuses.add(await post(prompt('s0', `more ${n}`)))
      statuses.add(await post({ id: `q${n}`, result: {} }, `s${n}`))
      const headers = { ...JSON_HEADERS, 'acp-connection-id': id }
      statuses.add((await request('POST', headers, '{"jsonrpc": garbage')).status)
      statuses.add((await request('POST', headers, `[${n}]`)).status)
      statuses.add(
        (await request('GET', { accept: 'text/event-stream', 'acp-connection-id': `${id}${n}` })).status,
      )
    }
    expect([...statuses].sort()).toEqual([200, 202, 400, 404, 409, 429])
    expect(bridge.stats()).toEqual({ connections: 1, sessions: 4, streams: 4, pending: 8 })
    expect(agent.of('session/prompt')).toHaveLength(8)
  })
})
