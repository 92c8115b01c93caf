import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { AcpBridgeOptions } from '../../src/acp/index.ts'
import { HandAgent, type Message } from '../support/acp-agent.ts'
import { type Scene, scene } from '../support/acp-bridge.ts'
import { clientOf, isAnswer, isChunk, prompt, reset, texts, type User } from '../support/acp-client.ts'
import { type Network, overWebSocket, WIRES } from '../support/acp-wires.ts'
import { fakeBrowser } from '../support/fake-browser.ts'
import { fakeClock } from '../support/http-surfaces.ts'
import { settle, until } from '../support/until.ts'

const isOwn = (type: string) => (message: Message) => message.method === `_resumable_bus/${type}`
const isPermission = ({ method }: Message) => method === 'session/request_permission'

/** Agents that keep their sessions: `session/load` brings a history of two words. */
function keeping(options: Partial<AcpBridgeOptions> = {}): Scene {
  return scene(options, () => {
    const agent = new HandAgent({
      agentCapabilities: { loadSession: true },
      write(message) {
        if (message.method === 'session/new') agent.answer(message, { sessionId: 's' })
        if (message.method !== 'session/load') return
        for (const word of ['old', 'news']) agent.chunk(message.params.sessionId, word)
        agent.answer(message, {})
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
  const session = await client.begin()
  const restart = async () => {
    server.bridge = after.bridge
    await before.bridge.close()
  }
  return { client, session, restart }
}

/** Cuts the network, and lets the clients through again when the bridge has given them up, and `meanwhile` has happened. */
async function leave(network: Network, clock = fakeClock(), meanwhile = async () => {}): Promise<void> {
  network.down = () => true
  network.cut()
  await settle()
  await clock.pass(1100)
  await meanwhile()
  network.down = () => false
  await clock.pass(100)
}

describe.each(WIRES)('over %s', (_, connect) => {
  describe('a client whose bridge was started anew', () => {
    const restartedHere = (before: Scene, after: Scene) =>
      restarted(before, after, (server) => connect(server).user)

    it('opens its session there, says that it is to be loaded, and goes on', async () => {
      const after = keeping()
      const { client, session, restart } = await restartedHere(keeping(), after)
      await client.say(prompt(session))
      await restart()
      const told = await client.reads(isOwn('state_resync_required'))
      expect(told.params).toEqual({ sessionId: session, reason: 'session_reopened' })
      // The answer was with the bridge that is gone.
      expect((await client.reads(isAnswer(1))).error.data).toEqual({
        code: 'connection_lost',
        sessionId: session,
      })
      const [agent] = after.agents
      expect(agent?.of('session/load')[0].params).toEqual({ sessionId: session, cwd: '/', mcpServers: [] })
      // The user has the history.
      expect(texts(client.read)).toEqual([])
      expect(client.read.filter(isOwn('history'))).toEqual([])
      await client.say(prompt(session, 2))
      agent?.chunk(session, 'new')
      await client.reads(isChunk)
      expect(texts(client.read)).toEqual(['new'])
    })

    it('opens its session as it was created, also after an answer that repeats its id', async () => {
      const [before, after] = [keeping(), keeping()]
      const { client, session: sessionId, restart } = await restartedHere(before, after)
      await client.say({ id: 1, method: '_status', params: { sessionId } })
      before.agents[0]?.answer(await before.agents[0].hears('_status'), { sessionId })
      await client.reads(isAnswer(1))
      await restart()
      await client.reads(isOwn('state_resync_required'))
      expect(after.agents[0]?.of('session/load')[0].params).toEqual({ sessionId, cwd: '/', mcpServers: [] })
    })

    it('withdraws the questions of the agent that is gone', async () => {
      const before = keeping()
      const { client, session, restart } = await restartedHere(before, keeping())
      before.agents[0]?.ask(session, 'p')
      await client.reads(isPermission)
      await restart()
      const { params } = await client.reads(({ method }) => method === '$/cancel_request')
      expect(params).toEqual({ requestId: 'p' })
    })

    it('gives the new agent no answer that was meant for the old one, though their questions have the same id', async () => {
      const [before, after] = [keeping(), keeping({ authorize: () => 'ada' })]
      const server = { bridge: before.bridge }
      const { user, network } = connect(server)
      const sessionId = await user.begin()
      before.agents[0]?.ask(sessionId, 0)
      await user.reads(isPermission)
      const { user: other } = connect(after)
      await other.begin()
      const agent = after.agents[0] as HandAgent
      agent.say({ id: 0, method: 'session/request_permission', params: { sessionId, toolCall: {} } })
      await other.reads(isPermission)
      server.bridge = after.bridge
      network.cut()
      await user.say({ id: 0, result: 'for the old one' })
      await user.reads(isOwn('state_resync_required'))
      expect(agent.of(0)).toEqual([])
      await user.reads(isPermission, 2)
      await user.say({ id: 0, result: 'for the new one' })
      expect((await agent.hears(0)).result).toBe('for the new one')
    })

    it('sends what the user writes meanwhile, in order, when the agent has opened the session', async () => {
      const agent = new HandAgent({ answers: false })
      const { client, session, restart } = await restartedHere(
        keeping(),
        scene({}, () => agent),
      )
      await restart()
      const greeting = await agent.hears('initialize')
      const sessionId = session
      const calls = [
        { id: 'mode', method: 'session/set_mode', params: { sessionId, modeId: 'plan' } },
        prompt(session),
        { method: 'session/cancel', params: { sessionId } },
        prompt(session, 2),
        { method: '$/cancel_request', params: { requestId: 2 } },
      ]
      for (const call of calls) void client.say(call)
      agent.answer(greeting, { protocolVersion: 1, agentCapabilities: { loadSession: true } })
      const load = await agent.hears('session/load')
      await settle()
      expect(agent.heard).toEqual([greeting, load])
      agent.answer(load)
      await agent.hears('$/cancel_request')
      expect(agent.heard.slice(2).map(({ method }) => method)).toEqual(calls.map(({ method }) => method))
    })

    it('tries again if no agent starts there, or the bridge is closed before one has answered', async () => {
      const server = { bridge: scene().bridge }
      const restart = async (next: Scene) => {
        const { bridge } = server
        server.bridge = next.bridge
        await bridge.close()
      }
      const { user } = connect(server)
      const session = await user.begin()
      const connectAgent = vi.fn().mockRejectedValueOnce(new Error('no network'))
      const silent = new HandAgent({ answers: false })
      await restart(scene({ connectAgent: connectAgent.mockReturnValue(silent.stream) }))
      await silent.hears('initialize')
      await restart(keeping())
      const told = await user.reads(isOwn('state_resync_required'))
      expect(told.params).toMatchObject({ sessionId: session, reason: 'session_reopened' })
    })

    it('names a session that the agent has not kept', async () => {
      const { client, session, restart } = await restartedHere(scene(), scene())
      await restart()
      const told = await client.reads(isOwn('session_expired'))
      expect(told.params).toEqual({ sessionId: session })
      expect(client.outcome()).toBeUndefined()
    })
  })

  describe('a session that was closed', () => {
    it.each([0, 1100])('is loaded again after %i ms, and nothing from before comes twice', async (ms) => {
      const clock = fakeClock()
      const found = keeping({ sessionGraceMs: 1000 })
      const { user } = connect(found)
      const sessionId = await user.begin()
      const agent = found.agents[0] as HandAgent
      agent.chunk(sessionId, 'before')
      await user.say({ id: 1, method: 'session/close', params: { sessionId } })
      agent.answer(await agent.hears('session/close'))
      await user.reads(isAnswer(1))
      await until(() => found.bridge.stats().streams === 1)
      await clock.pass(ms)
      await user.say({ id: 2, method: 'session/load', params: { sessionId } })
      expect(await user.reads(isAnswer(2))).toMatchObject({ result: {} })
      expect(texts(user.read)).toEqual(['before', 'old', 'news'])
    })
  })

  describe('an agent that refuses `initialize`', () => {
    it('has its error passed on, and nothing else', async () => {
      const agent = new HandAgent({ answers: false })
      const { user } = connect(scene({}, () => agent))
      const said = user.say({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      const error = { code: -32000, message: 'no licence' }
      agent.say({ id: (await agent.hears('initialize')).id, error })
      await said
      expect(await user.reads(isAnswer('i'))).toEqual({ jsonrpc: '2.0', id: 'i', error })
      await settle()
      expect(user.read).toHaveLength(1)
    })
  })

  describe('a client that was away for so long that the bridge has given it up', () => {
    it('comes back to the agent, its turn and its question, and gets the answer to its prompt', async () => {
      const found = keeping({ authorize: () => 'ada', sessionGraceMs: 1000, connectionGraceMs: 1000 })
      const { user, network } = connect(found)
      const session = await user.begin()
      const [agent] = found.agents
      await user.say(prompt(session))
      agent?.ask(session, 'p')
      await user.reads(isPermission)
      await leave(network)
      await user.reads(isOwn('state_resync_required'))
      await user.say({ id: 'p', result: {} })
      await agent?.hears('p')
      agent?.answer({ id: agent.of('session/prompt')[0].id }, { stopReason: 'end_turn' })
      expect((await user.reads(isAnswer(1))).result).toEqual({ stopReason: 'end_turn' })
      expect(user.read.filter(isPermission)).toHaveLength(1)
      expect(found.agents).toHaveLength(1)
    })

    /** A client that is away, and another page of its user in the same session. */
    async function twoPages() {
      const found = keeping({ authorize: () => 'ada', sessionGraceMs: 1000, connectionGraceMs: 1000 })
      const [{ user, network }, { user: other }] = [connect(found), connect(found)]
      const session = await other.begin()
      await user.say({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await user.say({ id: 'load', method: 'session/load', params: { sessionId: session } })
      await user.reads(isAnswer('load'))
      const agent = found.agents[0] as HandAgent
      /** Ends the n-th turn. */
      const endTurn = async (n: number, stopReason: string) =>
        agent.answer(await agent.hears('session/prompt', n), { stopReason })
      return { user, network, other, session, agent, endTurn }
    }

    it('gets the answer to a prompt that has waited for the turn of another page, and not the answer of that', async () => {
      const { user, network, other, session, agent, endTurn } = await twoPages()
      await other.say(prompt(session, 'other'))
      await agent.hears('session/prompt')
      await user.say(prompt(session, 'waits'))
      await leave(network)
      await user.reads(isOwn('state_resync_required'))
      await endTurn(1, 'max_tokens')
      await endTurn(2, 'end_turn')
      expect((await user.reads(isAnswer('waits'))).result).toEqual({ stopReason: 'end_turn' })
    })

    it('gets an error for a prompt whose answer is lost, though the turn of another page runs', async () => {
      const { user, network, other, session, agent, endTurn } = await twoPages()
      await user.say(prompt(session, 'first'))
      await agent.hears('session/prompt')
      await leave(network, fakeClock(), async () => {
        await endTurn(1, 'end_turn')
        await other.say(prompt(session, 'other'))
        await agent.hears('session/prompt', 2)
      })
      expect((await user.reads(isAnswer('first'))).error.data.code).toBe('connection_lost')
    })

    it('opens a session again that has expired', async () => {
      const found = keeping({ sessionGraceMs: 1000 })
      const { user, network } = connect(found)
      const session = await user.begin()
      await leave(network)
      const told = await user.reads(isOwn('state_resync_required'))
      expect(told.params).toEqual({ sessionId: session, reason: 'session_reopened' })
      await user.say(prompt(session))
      await found.agents.at(-1)?.hears('session/prompt')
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
      const session = await before.begin()
      const [agent] = found.agents
      await before.say(prompt(session))
      agent?.chunk(session, 'half a ')
      agent?.ask(session, 'p')
      await before.reads(isPermission)

      const { user: after } = connect(found, { state })
      expect(after.stream.sessions).toEqual([session])
      await after.say({ id: 0, method: 'initialize', params: { protocolVersion: 1, _meta: { mine: 1 } } })
      await after.say({
        id: 1,
        method: 'session/load',
        params: { sessionId: session, cwd: '/', mcpServers: [] },
      })
      await after.reads(isAnswer(1))
      agent?.chunk(session, 'sentence')
      await after.reads(isChunk, 2)
      expect(texts(after.read)).toEqual(['half a ', 'sentence'])
      expect(after.read.filter(isPermission)).toHaveLength(1)
      expect(found.agents).toHaveLength(1)
    })

    it('knows the sessions that were not closed, the one that was used last at the end', async () => {
      const found = scene()
      const state = storage()
      const { user: client } = connect(found, { state })
      const first = await client.begin()
      await client.say({ id: 2, method: 'session/new', params: { cwd: '/', mcpServers: [] } })
      const second = (await client.reads(isAnswer(2))).result.sessionId
      await client.say(prompt(first))
      expect(connect(found, { state }).user.stream.sessions).toEqual([second, first])
      await client.say({ id: 3, method: 'session/close', params: { sessionId: second } })
      found.agents[0]?.answer(await found.agents[0].hears('session/close'), {})
      await client.reads(isAnswer(3))
      expect(connect(found, { state }).user.stream.sessions).toEqual([first])
    })

    it('knows no session that has expired, also if the user still writes to it', async () => {
      const server = { bridge: scene().bridge }
      const state = storage()
      const { user } = connect(server, { state })
      const session = await user.begin()
      const { bridge } = server
      const next = scene()
      server.bridge = next.bridge
      await bridge.close()
      await user.reads(isOwn('session_expired'))
      expect(user.stream.sessions).toEqual([])
      await user.say(prompt(session))
      await next.agents[0]?.hears('session/prompt')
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
      await page.say({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await page.say({ id: 1, method: 'session/load', params: { sessionId: 'old' } })
      const [agent] = found.agents
      agent?.say({ id: (await agent.hears('session/load')).id, error: { code } })
      await page.reads(isAnswer(1))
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
      const session = await client.begin()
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
    const said = client.say({ id: 0, method: 'initialize' })
    await expect(said).rejects.toMatchObject({ code, status, message: expect.stringMatching(advice) })
    expect(client.outcome()).toMatchObject({ code })
  })

  it('is a server that forgets each connection, as a balancer makes it that sends clients anywhere', async () => {
    const found = scene()
    const client = clientOf(found)
    client.fate = async ({ body }, handle) =>
      body.method === 'initialize' ? handle() : new Response(null, { status: 404 })
    await client.say({ id: 0, method: 'initialize', params: {} })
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
    const said = client.say({ id: 0, method: 'initialize' })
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
    await client.say(prompt(session))
    expect((await client.reads(isAnswer(1))).error.data.code).toBe('connection_lost')
    await client.reads(isOwn('state_resync_required'))
    expect(after.agents[0]?.of('session/prompt')).toEqual([])
  })
})

describe('a WebSocket that is lost', () => {
  it('takes no answer of the user with it, and no notification', async () => {
    const found = keeping({ authorize: () => 'ada', sessionGraceMs: 1000 })
    const { user, network } = overWebSocket(found)
    const session = await user.begin()
    const [agent] = found.agents
    agent?.ask(session, 'p')
    await user.reads(isPermission)
    network.swallow()
    await user.say({ id: 'p', result: {} })
    await user.say({ method: 'session/cancel', params: { sessionId: session } })
    await leave(network)
    await agent?.hears('p')
    await agent?.hears('session/cancel')
    expect(user.read.filter(isPermission)).toHaveLength(1)
  })
})

describe('a client whose bridge was started anew and whose agent has a login', () => {
  it('authenticates again if the agent wants it, once for all sessions', async () => {
    const agentWithLogin = () => {
      let isKnown = false
      let sessions = 0
      const agent: HandAgent = new HandAgent({
        agentCapabilities: { loadSession: true },
        write(message) {
          const { id, method } = message
          if (method === 'authenticate') isKnown = true
          if (id === undefined) return
          if (isKnown) agent.answer(message, method === 'session/new' ? { sessionId: `s${++sessions}` } : {})
          else agent.say({ id, error: { code: -32000, message: 'Authentication required' } })
        },
      })
      return agent
    }
    const after = scene({}, agentWithLogin)
    const server = { bridge: scene({}, agentWithLogin).bridge }
    const client = clientOf(server)
    await client.say({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
    await client.say({ id: 'a', method: 'authenticate', params: { methodId: 'login' } })
    await client.reads(isAnswer('a'))
    for (const id of ['one', 'two']) await client.say({ id, method: 'session/new', params: {} })
    await client.reads(isAnswer('two'))
    const { bridge } = server
    server.bridge = after.bridge
    await bridge.close()
    await client.reads(isOwn('state_resync_required'), 2)
    expect(after.agents[0]?.of('authenticate').map(({ params }) => params)).toEqual([{ methodId: 'login' }])
    expect(client.read.filter(isOwn('session_expired'))).toEqual([])
  })
})

describe('a page that loads its session whenever something is missing', () => {
  it.each([
    ['a message is too large for it', 'too_large', { maxBufferSize: 2000 }, {}],
    ['the bridge has not kept everything', 'transcript_truncated', {}, { maxTranscriptBytes: 4000 }],
  ])('comes to an end though %s', async (_, reason, options, limits) => {
    const found = scene({ limits })
    const client = clientOf(found, options)
    const session = await client.begin()
    const [agent] = found.agents
    for (const length of [10, 3000, 20, 3000, 30]) {
      const update = { sessionUpdate: 'tool_call', title: 'x'.repeat(length) }
      agent?.say({ method: 'session/update', params: { sessionId: session, update } })
    }
    let loads = 0
    let seen = 0
    const load = () =>
      client.say({ id: `load ${++loads}`, method: 'session/load', params: { sessionId: session } })
    await load()
    for (let isDone = false; !isDone && loads < 20; ) {
      await client.reads(isAnswer(`load ${loads}`))
      const losses = client.read.filter(isOwn('state_resync_required'))
      isDone = losses.length === seen
      seen = losses.length
      if (!isDone) await load()
    }
    expect(loads).toBeLessThan(5)
    expect(client.read.find(isOwn('state_resync_required'))?.params).toMatchObject({
      sessionId: session,
      reason,
    })
  })
})
