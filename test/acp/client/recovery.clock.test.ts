import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { AcpBridgeOptions } from '../../../src/acp/index.ts'
import { type Message, MockAgent } from '../../support/acp-agent.ts'
import { type Scene, scene } from '../../support/acp-bridge.ts'
import { clientOf, isChunk, isResponseTo, prompt, reset, texts, type User } from '../../support/acp-client.ts'
import { type Network, overWebSocket, TRANSPORTS } from '../../support/acp-wires.ts'
import { fakeBrowser } from '../../support/fake-browser.ts'
import { fakeClock } from '../../support/http-surfaces.ts'
import { settle, until } from '../../support/until.ts'

const isOwn = (type: string) => (message: Message) => message.method === `_resumable_bus/${type}`
const isPermission = ({ method }: Message) => method === 'session/request_permission'

/** Agents that keep their sessions: `session/load` brings a history of two words. */
function keeping(options: Partial<AcpBridgeOptions> = {}): Scene {
  return scene(options, () => {
    const agent = new MockAgent({
      agentCapabilities: { loadSession: true },
      write(message) {
        if (message.method === 'session/new') agent.respond(message, { sessionId: 's' })
        if (message.method !== 'session/load') return
        for (const word of ['old', 'news']) agent.chunk(message.params.sessionId, word)
        agent.respond(message, {})
      },
    })
    return agent
  })
}

/** A client whose bridge is closed, and then there again with new agents. */
async function restarted<Client extends User>(
  before: Scene,
  after: Scene,
  connect: (server: Pick<Scene, 'bridge'>) => Client,
) {
  const server = { bridge: before.bridge }
  const client = connect(server)
  const session = await client.start()
  const restart = async () => {
    server.bridge = after.bridge
    await before.bridge.close()
  }
  return { client, session, restart }
}

/** Cuts the network, and lets the clients through again when the bridge has given them up, and `meanwhile` has happened. */
async function leave(network: Network, clock = fakeClock(), meanwhile = async () => {}): Promise<void> {
  network.down = () => true
  network.disconnect()
  await settle()
  await clock.pass(1100)
  await meanwhile()
  network.down = () => false
  await clock.pass(100)
}

describe.each(TRANSPORTS)('over %s', (_, connect) => {
  describe('a client whose bridge was started anew', () => {
    const restartedHere = (before: Scene, after: Scene) =>
      restarted(before, after, (server) => connect(server).user)

    it('opens its session there, says that it is to be loaded, and goes on', async () => {
      const after = keeping()
      const { client, session, restart } = await restartedHere(keeping(), after)
      await client.send(prompt(session))
      await restart()
      const told = await client.receives(isOwn('state_resync_required'))
      expect(told.params).toEqual({ sessionId: session, reason: 'session_reopened' })
      // The answer was with the bridge that is gone.
      expect((await client.receives(isResponseTo(1))).error.data).toEqual({
        code: 'connection_lost',
        sessionId: session,
      })
      const [agent] = after.agents
      expect(agent?.of('session/load')[0].params).toEqual({ sessionId: session, cwd: '/', mcpServers: [] })
      // The user has the history.
      expect(texts(client.received)).toEqual([])
      expect(client.received.filter(isOwn('history'))).toEqual([])
      await client.send(prompt(session, 2))
      agent?.chunk(session, 'new')
      await client.receives(isChunk)
      expect(texts(client.received)).toEqual(['new'])
    })

    it('opens its session as it was created, also after an answer that repeats its id', async () => {
      const [before, after] = [keeping(), keeping()]
      const { client, session: sessionId, restart } = await restartedHere(before, after)
      await client.send({ id: 1, method: '_status', params: { sessionId } })
      before.agents[0]?.respond(await before.agents[0].receives('_status'), { sessionId })
      await client.receives(isResponseTo(1))
      await restart()
      await client.receives(isOwn('state_resync_required'))
      expect(after.agents[0]?.of('session/load')[0].params).toEqual({ sessionId, cwd: '/', mcpServers: [] })
    })

    it('withdraws the questions of the agent that is gone', async () => {
      const before = keeping()
      const { client, session, restart } = await restartedHere(before, keeping())
      before.agents[0]?.requestPermission(session, 'p')
      await client.receives(isPermission)
      await restart()
      const { params } = await client.receives(({ method }) => method === '$/cancel_request')
      expect(params).toEqual({ requestId: 'p' })
    })

    it('gives the new agent no answer that was meant for the old one, though their questions have the same id', async () => {
      const [before, after] = [keeping(), keeping({ authorize: () => 'ada' })]
      const server = { bridge: before.bridge }
      const { user, network } = connect(server)
      const sessionId = await user.start()
      before.agents[0]?.requestPermission(sessionId, 0)
      await user.receives(isPermission)
      const { user: other } = connect(after)
      await other.start()
      const agent = after.agents[0] as MockAgent
      agent.send({ id: 0, method: 'session/request_permission', params: { sessionId, toolCall: {} } })
      await other.receives(isPermission)
      server.bridge = after.bridge
      network.disconnect()
      await user.send({ id: 0, result: 'for the old one' })
      await user.receives(isOwn('state_resync_required'))
      expect(agent.of(0)).toEqual([])
      await user.receives(isPermission, 2)
      await user.send({ id: 0, result: 'for the new one' })
      expect((await agent.receives(0)).result).toBe('for the new one')
    })

    it('sends what the user writes meanwhile, in order, when the agent has opened the session', async () => {
      const agent = new MockAgent({ responds: false })
      const { client, session, restart } = await restartedHere(
        keeping(),
        scene({}, () => agent),
      )
      await restart()
      const greeting = await agent.receives('initialize')
      const sessionId = session
      const calls = [
        { id: 'mode', method: 'session/set_mode', params: { sessionId, modeId: 'plan' } },
        prompt(session),
        { method: 'session/cancel', params: { sessionId } },
        prompt(session, 2),
        { method: '$/cancel_request', params: { requestId: 2 } },
      ]
      for (const call of calls) void client.send(call)
      agent.respond(greeting, { protocolVersion: 1, agentCapabilities: { loadSession: true } })
      const load = await agent.receives('session/load')
      await settle()
      expect(agent.received).toEqual([greeting, load])
      agent.respond(load)
      await agent.receives('$/cancel_request')
      expect(agent.received.slice(2).map(({ method }) => method)).toEqual(calls.map(({ method }) => method))
    })

    it('tries again if no agent starts there, or the bridge is closed before one has answered', async () => {
      const server = { bridge: scene().bridge }
      const restart = async (next: Scene) => {
        const { bridge } = server
        server.bridge = next.bridge
        await bridge.close()
      }
      const { user } = connect(server)
      const session = await user.start()
      const connectAgent = vi.fn().mockRejectedValueOnce(new Error('no network'))
      const silent = new MockAgent({ responds: false })
      await restart(scene({ connectAgent: connectAgent.mockReturnValue(silent.stream) }))
      await silent.receives('initialize')
      await restart(keeping())
      const told = await user.receives(isOwn('state_resync_required'))
      expect(told.params).toMatchObject({ sessionId: session, reason: 'session_reopened' })
    })

    it('names a session that the agent has not kept', async () => {
      const { client, session, restart } = await restartedHere(scene(), scene())
      await restart()
      const told = await client.receives(isOwn('session_expired'))
      expect(told.params).toEqual({ sessionId: session })
      expect(client.outcome()).toBeUndefined()
    })
  })

  describe('a session that was closed', () => {
    it.each([0, 1100])('is loaded again after %i ms, and nothing from before comes twice', async (ms) => {
      const clock = fakeClock()
      const found = keeping({ sessionGraceMs: 1000 })
      const { user } = connect(found)
      const sessionId = await user.start()
      const agent = found.agents[0] as MockAgent
      agent.chunk(sessionId, 'before')
      await user.send({ id: 1, method: 'session/close', params: { sessionId } })
      agent.respond(await agent.receives('session/close'))
      await user.receives(isResponseTo(1))
      await until(() => found.bridge.stats().streams === 1)
      await clock.pass(ms)
      await user.send({ id: 2, method: 'session/load', params: { sessionId } })
      expect(await user.receives(isResponseTo(2))).toMatchObject({ result: {} })
      expect(texts(user.received)).toEqual(['before', 'old', 'news'])
    })
  })

  describe('an agent that refuses `initialize`', () => {
    it('has its error passed on, and nothing else', async () => {
      const agent = new MockAgent({ responds: false })
      const { user } = connect(scene({}, () => agent))
      const said = user.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      const error = { code: -32000, message: 'no licence' }
      agent.send({ id: (await agent.receives('initialize')).id, error })
      await said
      expect(await user.receives(isResponseTo('i'))).toEqual({ jsonrpc: '2.0', id: 'i', error })
      await settle()
      expect(user.received).toHaveLength(1)
    })
  })

  describe('a client that was away for so long that the bridge has given it up', () => {
    it('comes back to the agent, its turn and its question, and gets the answer to its prompt', async () => {
      const found = keeping({ authorize: () => 'ada', sessionGraceMs: 1000, connectionGraceMs: 1000 })
      const { user, network } = connect(found)
      const session = await user.start()
      const [agent] = found.agents
      await user.send(prompt(session))
      agent?.requestPermission(session, 'p')
      await user.receives(isPermission)
      await leave(network)
      await user.receives(isOwn('state_resync_required'))
      await user.send({ id: 'p', result: {} })
      await agent?.receives('p')
      agent?.respond({ id: agent.of('session/prompt')[0].id }, { stopReason: 'end_turn' })
      expect((await user.receives(isResponseTo(1))).result).toEqual({ stopReason: 'end_turn' })
      expect(user.received.filter(isPermission)).toHaveLength(1)
      expect(found.agents).toHaveLength(1)
    })

    /** A client that is away, and another page of its user in the same session. */
    async function twoPages() {
      const found = keeping({ authorize: () => 'ada', sessionGraceMs: 1000, connectionGraceMs: 1000 })
      const [{ user, network }, { user: other }] = [connect(found), connect(found)]
      const session = await other.start()
      await user.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await user.send({ id: 'load', method: 'session/load', params: { sessionId: session } })
      await user.receives(isResponseTo('load'))
      const agent = found.agents[0] as MockAgent
      /** Ends the n-th turn. */
      const endTurn = async (n: number, stopReason: string) =>
        agent.respond(await agent.receives('session/prompt', n), { stopReason })
      return { user, network, other, session, agent, endTurn }
    }

    it('gets the answer to a prompt that has waited for the turn of another page, and not the answer of that', async () => {
      const { user, network, other, session, agent, endTurn } = await twoPages()
      await other.send(prompt(session, 'other'))
      await agent.receives('session/prompt')
      await user.send(prompt(session, 'waits'))
      await leave(network)
      await user.receives(isOwn('state_resync_required'))
      await endTurn(1, 'max_tokens')
      await endTurn(2, 'end_turn')
      expect((await user.receives(isResponseTo('waits'))).result).toEqual({ stopReason: 'end_turn' })
    })

    it('gets an error for a prompt whose answer is lost, though the turn of another page runs', async () => {
      const { user, network, other, session, agent, endTurn } = await twoPages()
      await user.send(prompt(session, 'first'))
      await agent.receives('session/prompt')
      await leave(network, fakeClock(), async () => {
        await endTurn(1, 'end_turn')
        await other.send(prompt(session, 'other'))
        await agent.receives('session/prompt', 2)
      })
      expect((await user.receives(isResponseTo('first'))).error.data.code).toBe('connection_lost')
    })

    it('opens a session again that has expired', async () => {
      const found = keeping({ sessionGraceMs: 1000 })
      const { user, network } = connect(found)
      const session = await user.start()
      await leave(network)
      const told = await user.receives(isOwn('state_resync_required'))
      expect(told.params).toEqual({ sessionId: session, reason: 'session_reopened' })
      await user.send(prompt(session))
      await found.agents.at(-1)?.receives('session/prompt')
    })
  })

  describe('a page that is loaded again', () => {
    const storage = (items = new Map<string, string>()) => ({
      getItem: (key: string) => items.get(key) ?? null,
      setItem: (key: string, value: string) => void items.set(key, value),
    })

    it('finds its session, with the turn that runs and the question that is open', async () => {
      const found = keeping()
      const state = storage()
      const { user: before } = connect(found, { state })
      const session = await before.start()
      const [agent] = found.agents
      await before.send(prompt(session))
      agent?.chunk(session, 'half a ')
      agent?.requestPermission(session, 'p')
      await before.receives(isPermission)

      const { user: after } = connect(found, { state })
      expect(after.stream.sessions).toEqual([session])
      await after.send({ id: 0, method: 'initialize', params: { protocolVersion: 1, _meta: { mine: 1 } } })
      await after.send({
        id: 1,
        method: 'session/load',
        params: { sessionId: session, cwd: '/', mcpServers: [] },
      })
      await after.receives(isResponseTo(1))
      agent?.chunk(session, 'sentence')
      await after.receives(isChunk, 2)
      expect(texts(after.received)).toEqual(['half a ', 'sentence'])
      expect(after.received.filter(isPermission)).toHaveLength(1)
      expect(found.agents).toHaveLength(1)
    })

    it('knows the sessions that were not closed, the one that was used last at the end', async () => {
      const found = scene()
      const state = storage()
      const { user: client } = connect(found, { state })
      const first = await client.start()
      await client.send({ id: 2, method: 'session/new', params: { cwd: '/', mcpServers: [] } })
      const second = (await client.receives(isResponseTo(2))).result.sessionId
      await client.send(prompt(first))
      expect(connect(found, { state }).user.stream.sessions).toEqual([second, first])
      await client.send({ id: 3, method: 'session/close', params: { sessionId: second } })
      found.agents[0]?.respond(await found.agents[0].receives('session/close'), {})
      await client.receives(isResponseTo(3))
      expect(connect(found, { state }).user.stream.sessions).toEqual([first])
    })

    it('knows no session that has expired, also if the user still writes to it', async () => {
      const server = { bridge: scene().bridge }
      const state = storage()
      const { user } = connect(server, { state })
      const session = await user.start()
      const { bridge } = server
      const next = scene()
      server.bridge = next.bridge
      await bridge.close()
      await user.receives(isOwn('session_expired'))
      expect(user.stream.sessions).toEqual([])
      await user.send(prompt(session))
      await next.agents[0]?.receives('session/prompt')
      expect(connect(next, { state }).user.stream.sessions).toEqual([])
    })

    it.each([
      ['no session that the agent cannot load', -32602, []],
      ['a session that the agent loads after a login', -32000, ['old']],
    ])('knows %s', async (_, code, known) => {
      let text = '{"sessions":["old"]}'
      const setItem = (_: string, value: string) => {
        text = value
      }
      const state = { getItem: () => text, setItem }
      const found = scene()
      const { user: page } = connect(found, { state })
      await page.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await page.send({ id: 1, method: 'session/load', params: { sessionId: 'old' } })
      const [agent] = found.agents
      agent?.send({ id: (await agent.receives('session/load')).id, error: { code } })
      await page.receives(isResponseTo(1))
      expect(connect(found, { state }).user.stream.sessions).toEqual(known)
    })

    it.each([
      [
        'is not allowed',
        {
          getItem: () => {
            throw new Error('denied')
          },
          setItem: () => {
            throw new Error('denied')
          },
        },
      ],
      ['has something else', { getItem: () => '{"sessions":7,"connection":[]}', setItem: () => {} }],
      ['has no JSON', { getItem: () => '<', setItem: () => {} }],
    ])('begins anew where the storage %s', async (_, state) => {
      const { user: client } = connect(scene(), { state })
      expect(client.stream.sessions).toEqual([])
      const session = await client.start()
      expect(client.stream.sessions).toEqual([session])
    })
  })
})

describe('what a client cannot recover from', () => {
  it.each([
    [401, 'unauthorized', /`headers`/],
    [403, 'forbidden', /allowedOrigins/],
    [404, 'not_found', /path/],
  ])('is one error that says what to do (%i)', async (status, code, advice) => {
    const client = clientOf(scene())
    client.fate = async () => new Response('see allowedOrigins', { status })
    const said = client.send({ id: 0, method: 'initialize' })
    await expect(said).rejects.toMatchObject({ code, status, message: expect.stringMatching(advice) })
    expect(client.outcome()).toMatchObject({ code })
  })

  it('is a server that forgets each connection, as a balancer makes it that sends clients anywhere', async () => {
    const found = scene()
    const client = clientOf(found)
    client.fate = async ({ body }, handle) =>
      body.method === 'initialize' ? handle() : new Response(null, { status: 404 })
    await client.send({ id: 0, method: 'initialize', params: {} })
    await until(() => client.outcome() !== undefined)
    expect(client.outcome()).toMatchObject({
      code: 'connection_lost',
      message: expect.stringContaining('balancer'),
    })
    expect(found.agents.length).toBeLessThan(10)
  })

  it.each([
    ['lets the page read nothing', async () => Promise.reject(new TypeError('Failed to fetch'))],
    ['hides the id of the connection', async () => Response.json({ jsonrpc: '2.0', id: 0, result: {} })],
  ])('is a server of another origin that %s', async (_, fate) => {
    fakeBrowser({ url: 'http://page/' })
    onTestFinished(() => void vi.unstubAllGlobals())
    const client = clientOf(scene())
    client.fate = fate
    const said = client.send({ id: 0, method: 'initialize' })
    await expect(said).rejects.toMatchObject({
      code: 'cross_origin',
      message: expect.stringContaining('Acp-Connection-Id'),
    })
  })

  it('does not run a request twice that may have reached the bridge that is gone', async () => {
    const after = keeping()
    const { client, session, restart } = await restarted(keeping(), after, clientOf)
    let cuts = 1
    client.fate = async ({ body }, handle) => {
      if (body.method !== 'session/prompt' || cuts-- < 1) return handle()
      await handle()
      await restart()
      return reset()
    }
    await client.send(prompt(session))
    expect((await client.receives(isResponseTo(1))).error.data.code).toBe('connection_lost')
    await client.receives(isOwn('state_resync_required'))
    expect(after.agents[0]?.of('session/prompt')).toEqual([])
  })
})

describe('a WebSocket that is lost', () => {
  it('takes no answer of the user with it, and no notification', async () => {
    const found = keeping({ authorize: () => 'ada', sessionGraceMs: 1000 })
    const { user, network } = overWebSocket(found)
    const session = await user.start()
    const [agent] = found.agents
    agent?.requestPermission(session, 'p')
    await user.receives(isPermission)
    network.swallow()
    await user.send({ id: 'p', result: {} })
    await user.send({ method: 'session/cancel', params: { sessionId: session } })
    await leave(network)
    await agent?.receives('p')
    await agent?.receives('session/cancel')
    expect(user.received.filter(isPermission)).toHaveLength(1)
  })
})

describe('a client whose bridge was started anew and whose agent has a login', () => {
  it('authenticates again if the agent wants it, once for all sessions', async () => {
    const agentWithLogin = () => {
      let isKnown = false
      let sessions = 0
      const agent: MockAgent = new MockAgent({
        agentCapabilities: { loadSession: true },
        write(message) {
          const { id, method } = message
          if (method === 'authenticate') isKnown = true
          if (id === undefined) return
          if (isKnown) agent.respond(message, method === 'session/new' ? { sessionId: `s${++sessions}` } : {})
          else agent.send({ id, error: { code: -32000, message: 'Authentication required' } })
        },
      })
      return agent
    }
    const after = scene({}, agentWithLogin)
    const server = { bridge: scene({}, agentWithLogin).bridge }
    const client = clientOf(server)
    await client.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
    await client.send({ id: 'a', method: 'authenticate', params: { methodId: 'login' } })
    await client.receives(isResponseTo('a'))
    for (const id of ['one', 'two']) await client.send({ id, method: 'session/new', params: {} })
    await client.receives(isResponseTo('two'))
    const { bridge } = server
    server.bridge = after.bridge
    await bridge.close()
    await client.receives(isOwn('state_resync_required'), 2)
    expect(after.agents[0]?.of('authenticate').map(({ params }) => params)).toEqual([{ methodId: 'login' }])
    expect(client.received.filter(isOwn('session_expired'))).toEqual([])
  })
})

describe('a page that loads its session whenever something is missing', () => {
  it.each([
    ['a message is too large for it', 'too_large', { maxBufferSize: 2000 }, {}],
    ['the bridge has not kept everything', 'transcript_truncated', {}, { maxTranscriptBytes: 4000 }],
  ])('comes to an end though %s', async (_, reason, options, limits) => {
    const found = scene({ limits })
    const client = clientOf(found, options)
    const session = await client.start()
    const [agent] = found.agents
    for (const length of [10, 3000, 20, 3000, 30]) {
      const update = { sessionUpdate: 'tool_call', title: 'x'.repeat(length) }
      agent?.send({ method: 'session/update', params: { sessionId: session, update } })
    }
    let loads = 0
    let seen = 0
    const load = () =>
      client.send({ id: `load ${++loads}`, method: 'session/load', params: { sessionId: session } })
    await load()
    for (let isDone = false; !isDone && loads < 20; ) {
      await client.receives(isResponseTo(`load ${loads}`))
      const losses = client.received.filter(isOwn('state_resync_required'))
      isDone = losses.length === seen
      seen = losses.length
      if (!isDone) await load()
    }
    expect(loads).toBeLessThan(5)
    expect(client.received.find(isOwn('state_resync_required'))?.params).toMatchObject({
      sessionId: session,
      reason,
    })
  })
})
