import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { AcpBridgeOptions } from '../../../../src/integrations/acp/index.ts'
import { type Message, MockAgent } from '../../../support/acp/agent.ts'
import { type Scene, scene } from '../../../support/acp/bridge.ts'
import {
  clientOf,
  isChunk,
  isResponseTo,
  prompt,
  reset,
  texts,
  type User,
} from '../../../support/acp/client.ts'
import { deploy, isCall } from '../../../support/acp/deployment.ts'
import { type Network, overWebSocket, TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeBrowser } from '../../../support/client/fake-browser.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'
import { deployVersion, isOwn, isResync, TRANSPORTS_AND_VERSIONS } from './versioned-deployment.ts'

const CANCEL = { method: 'session/cancel', params: { sessionId: 's' } }
const LONG_GRACE = { sessionGraceMs: 60_000, connectionGraceMs: 60_000 }
const isCancellation = ({ method }: Message) => method === '$/cancel_request'
const isPermission = ({ method }: Message) => method === 'session/request_permission'

/** Agents that store their sessions: `session/load` replays a history of two words. */
function storing(options: Partial<AcpBridgeOptions> = {}): Scene {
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

/** A client whose bridge is closed, and then restarted with new agents. */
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

/** Takes the client offline until the bridge's grace period has ended and `meanwhile` has run. */
async function goOffline(network: Network, clock = fakeClock(), meanwhile = async () => {}): Promise<void> {
  network.down = () => true
  network.disconnect()
  await settle()
  await clock.pass(1100)
  await meanwhile()
  network.down = () => false
  await clock.pass(100)
}

describe.each(TRANSPORTS)('over %s', (_, connect) => {
  describe('a client whose bridge was restarted', () => {
    const restartedHere = (before: Scene, after: Scene) =>
      restarted(before, after, (server) => connect(server).user)

    it('reopens its session, asks the user to load it, and continues', async () => {
      const after = storing()
      const { client, session, restart } = await restartedHere(storing(), after)
      await client.send(prompt(session))
      await restart()
      const notification = await client.receives(isOwn('state_resync_required'))
      expect(notification.params).toEqual({ sessionId: session, reason: 'session_reopened' })
      // The response was lost with the old bridge.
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

    it('reopens its session with the original parameters, even after a response that repeats its ID', async () => {
      const [before, after] = [storing(), storing()]
      const { client, session: sessionId, restart } = await restartedHere(before, after)
      await client.send({ id: 1, method: '_status', params: { sessionId } })
      before.agents[0]?.respond(await before.agents[0].receives('_status'), { sessionId })
      await client.receives(isResponseTo(1))
      await restart()
      await client.receives(isOwn('state_resync_required'))
      expect(after.agents[0]?.of('session/load')[0].params).toEqual({ sessionId, cwd: '/', mcpServers: [] })
    })

    it('cancels the requests of the old agent', async () => {
      const before = storing()
      const { client, session, restart } = await restartedHere(before, storing())
      before.agents[0]?.requestPermission(session, 'p')
      await client.receives(isPermission)
      await restart()
      const { params } = await client.receives(({ method }) => method === '$/cancel_request')
      expect(params).toEqual({ requestId: 'p' })
    })

    it('sends the new agent no response that was meant for the old one, even if their requests have the same ID', async () => {
      const [before, after] = [storing(), storing({ authorize: () => 'ada' })]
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
        storing(),
        scene({}, () => agent),
      )
      await restart()
      const initialize = await agent.receives('initialize')
      const sessionId = session
      const calls = [
        { id: 'mode', method: 'session/set_mode', params: { sessionId, modeId: 'plan' } },
        prompt(session),
        { method: 'session/cancel', params: { sessionId } },
        prompt(session, 2),
        { method: '$/cancel_request', params: { requestId: 2 } },
      ]
      for (const call of calls) void client.send(call)
      agent.respond(initialize, { protocolVersion: 1, agentCapabilities: { loadSession: true } })
      const load = await agent.receives('session/load')
      await settle()
      expect(agent.received).toEqual([initialize, load])
      agent.respond(load)
      await agent.receives('$/cancel_request')
      expect(agent.received.slice(2).map(({ method }) => method)).toEqual(calls.map(({ method }) => method))
    })

    it('retries if no agent starts, or the bridge closes before one has responded', async () => {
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
      await restart(storing())
      const notification = await user.receives(isOwn('state_resync_required'))
      expect(notification.params).toMatchObject({ sessionId: session, reason: 'session_reopened' })
    })

    it('reports a session as expired if the agent stores none', async () => {
      const { client, session, restart } = await restartedHere(scene(), scene())
      await restart()
      const notification = await client.receives(isOwn('session_expired'))
      expect(notification.params).toEqual({ sessionId: session })
      expect(client.outcome()).toBeUndefined()
    })
  })

  describe('a session that was closed', () => {
    it.each([0, 1100])('is loaded again after %i ms, and no earlier message is repeated', async (ms) => {
      const clock = fakeClock()
      const found = storing({ sessionGraceMs: 1000 })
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

  describe('an agent that rejects `initialize`', () => {
    it('has its error delivered, and nothing else', async () => {
      const agent = new MockAgent({ responds: false })
      const { user } = connect(scene({}, () => agent))
      const written = user.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      const error = { code: -32000, message: 'no licence' }
      agent.send({ id: (await agent.receives('initialize')).id, error })
      await written
      expect(await user.receives(isResponseTo('i'))).toEqual({ jsonrpc: '2.0', id: 'i', error })
      await settle()
      expect(user.received).toHaveLength(1)
    })
  })

  describe('a client that was offline for longer than the grace period', () => {
    it('returns to the agent, its turn and its permission request, and gets the response to its prompt', async () => {
      const found = storing({ authorize: () => 'ada', sessionGraceMs: 1000, connectionGraceMs: 1000 })
      const { user, network } = connect(found)
      const session = await user.start()
      const [agent] = found.agents
      await user.send(prompt(session))
      agent?.requestPermission(session, 'p')
      await user.receives(isPermission)
      await goOffline(network)
      await user.receives(isOwn('state_resync_required'))
      await user.send({ id: 'p', result: {} })
      await agent?.receives('p')
      agent?.respond({ id: agent.of('session/prompt')[0].id }, { stopReason: 'end_turn' })
      expect((await user.receives(isResponseTo(1))).result).toEqual({ stopReason: 'end_turn' })
      expect(user.received.filter(isPermission)).toHaveLength(1)
      expect(found.agents).toHaveLength(1)
    })

    /** A client that will go offline, and another page of its user in the same session. */
    async function twoPages() {
      const found = storing({ authorize: () => 'ada', sessionGraceMs: 1000, connectionGraceMs: 1000 })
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

    it("gets the response to its queued prompt, not that to another page's prompt", async () => {
      const { user, network, other, session, agent, endTurn } = await twoPages()
      await other.send(prompt(session, 'other'))
      await agent.receives('session/prompt')
      await user.send(prompt(session, 'waits'))
      await goOffline(network)
      await user.receives(isOwn('state_resync_required'))
      await endTurn(1, 'max_tokens')
      await endTurn(2, 'end_turn')
      expect((await user.receives(isResponseTo('waits'))).result).toEqual({ stopReason: 'end_turn' })
    })

    it("gets an error for a prompt whose response was lost, even while another page's turn runs", async () => {
      const { user, network, other, session, agent, endTurn } = await twoPages()
      await user.send(prompt(session, 'first'))
      await agent.receives('session/prompt')
      await goOffline(network, fakeClock(), async () => {
        await endTurn(1, 'end_turn')
        await other.send(prompt(session, 'other'))
        await agent.receives('session/prompt', 2)
      })
      expect((await user.receives(isResponseTo('first'))).error.data.code).toBe('connection_lost')
    })

    it('reopens a session that has expired', async () => {
      const found = storing({ sessionGraceMs: 1000 })
      const { user, network } = connect(found)
      const session = await user.start()
      await goOffline(network)
      const notification = await user.receives(isOwn('state_resync_required'))
      expect(notification.params).toEqual({ sessionId: session, reason: 'session_reopened' })
      await user.send(prompt(session))
      await found.agents.at(-1)?.receives('session/prompt')
    })
  })

  describe('a reloaded page', () => {
    const storage = (items = new Map<string, string>()) => ({
      getItem: (key: string) => items.get(key) ?? null,
      setItem: (key: string, value: string) => void items.set(key, value),
    })

    it('finds its session, with the running turn and the pending permission request', async () => {
      const found = storing()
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

    it('lists the sessions that were not closed, most recently used last', async () => {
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

    it('does not list an expired session, even if the user still writes to it', async () => {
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
      ['no session of an agent that stores none', -32601, []],
      ['a session that the agent loads after a login', -32000, ['old']],
    ])('lists %s', async (_, code, known) => {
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
    ])('starts without sessions if the storage %s', async (_, state) => {
      const { user: client } = connect(scene(), { state })
      expect(client.stream.sessions).toEqual([])
      const session = await client.start()
      expect(client.stream.sessions).toEqual([session])
    })
  })
})

describe('what a client cannot recover from', () => {
  it.each([
    [401, 'unauthorized', /login/],
    [403, 'forbidden', /allowedOrigins/],
    [404, 'not_found', /path/],
  ])('is one error that says what to do (%i)', async (status, code, advice) => {
    const client = clientOf(scene())
    client.fate = async () => new Response('see allowedOrigins', { status })
    const written = client.send({ id: 0, method: 'initialize' })
    await expect(written).rejects.toMatchObject({ code, status, message: expect.stringMatching(advice) })
    expect(client.outcome()).toMatchObject({ code })
  })

  it('is a server that forgets each connection, as behind a load balancer without sticky sessions', async () => {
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
    ['hides the connection ID', async () => Response.json({ jsonrpc: '2.0', id: 0, result: {} })],
  ])('is a server of another origin that %s', async (_, fate) => {
    fakeBrowser({ url: 'http://page/' })
    onTestFinished(() => void vi.unstubAllGlobals())
    const client = clientOf(scene())
    client.fate = fate
    const written = client.send({ id: 0, method: 'initialize' })
    await expect(written).rejects.toMatchObject({
      code: 'cross_origin',
      message: expect.stringContaining('Acp-Connection-Id'),
    })
  })

  it('is a request that may have reached the old bridge, which is not sent again', async () => {
    const after = storing()
    const { client, session, restart } = await restarted(storing(), after, clientOf)
    let disconnects = 1
    client.fate = async ({ body }, handle) => {
      if (body.method !== 'session/prompt' || disconnects-- < 1) return handle()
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
  it('loses neither a response nor the cancellation of a running turn', async () => {
    const found = storing({ authorize: () => 'ada', sessionGraceMs: 1000 })
    const { user, network } = overWebSocket(found)
    const session = await user.start()
    const [agent] = found.agents
    await user.send(prompt(session))
    agent?.requestPermission(session, 'p')
    await user.receives(isPermission)
    network.swallow()
    await user.send({ id: 'p', result: {} })
    await user.send({ method: 'session/cancel', params: { sessionId: session } })
    await goOffline(network)
    await agent?.receives('p')
    await agent?.receives('session/cancel')
    expect(user.received.filter(isPermission)).toHaveLength(1)
  })
})

describe('a client whose bridge was restarted and whose agent has a login', () => {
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
    ['the bridge has not retained everything', 'transcript_truncated', {}, { maxTranscriptBytes: 4000 }],
  ])('does not loop if %s', async (_, reason, options, limits) => {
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
    for (let isDone = false; !isDone && loads < 20;) {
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

describe.each(TRANSPORTS_AND_VERSIONS)('over $transport in version $version', ({ connect, version }) => {
  describe.each(['agent', 'bridge'])('after a restart of the %s', (restarted) => {
    /** Both agents have sent an identical request with the ID 0. */
    async function twoDialogs() {
      const clock = fakeClock()
      const { page, agent, behavior, restart } = deployVersion(connect, version, { authorize: () => true })
      const user = await page()
      await user.create()
      agent().requestPermission('s', 0)
      const old = await user.receives(isPermission)
      behavior.onOpen = (_, next) => {
        next.requestPermission('s', 0)
        return false
      }
      await user.outage(clock, () => restarted === 'bridge' && restart())
      await user.receives(isResync)
      await user.receives(isPermission, 2)
      return { user, agent: agent(), old, current: user.received.filter(isPermission)[1] }
    }

    it.each(['before', 'after'])('a response to the old dialog %s the new one is dropped', async (order) => {
      const { user, agent, old, current } = await twoDialogs()
      const responses = [
        { id: old.id, result: 'old' },
        { id: current.id, result: 'new' },
      ]
      for (const response of order === 'before' ? responses : responses.reverse()) await user.send(response)
      expect((await agent.receives(0)).result).toBe('new')
    })

    it('each dialog is canceled under its own ID', async () => {
      const { user, agent, old, current } = await twoDialogs()
      agent.send({ method: '$/cancel_request', params: { requestId: 0 } })
      await user.receives(isCancellation, 2)
      expect(user.received.filter(isCancellation).map(({ params }) => params.requestId)).toEqual([
        old.id,
        current.id,
      ])
    })
  })

  it('a client resumes when the bridge is at its limits', async () => {
    const clock = fakeClock()
    const limits = { maxConnections: 1, maxAgents: 1, maxSessions: 1, maxPendingRequests: 1 }
    const { page, agent } = deployVersion(connect, version, { ...LONG_GRACE, limits })
    const user = await page()
    await user.create()
    await user.send(prompt('s'))
    await user.briefOutage(clock, () => agent().chunk('s', 'missed'))
    await user.receives(({ params }) => params?.update?.content?.text === 'missed')
    expect(user.received.filter(isResync)).toEqual([])
  })

  describe.each(['before', 'after'])('cancels written %s a disconnect is noticed', (when) => {
    it.each([false, true])('stop only the turn that the user saw (newer turn: %s)', async (hasNewerTurn) => {
      const clock = fakeClock()
      const { page, agent } = deployVersion(connect, version, LONG_GRACE)
      const [user, other] = [await page(), await page()]
      await user.create()
      await other.load()
      await user.send(prompt('s'))
      const first = await agent().receives('session/prompt')
      const cancelTwice = () => {
        void user.send(CANCEL)
        void user.send(CANCEL)
      }
      user.loseMessages()
      if (when === 'before') cancelTwice()
      await user.briefOutage(clock, async () => {
        if (hasNewerTurn) {
          agent().respond(first, { stopReason: 'end_turn' })
          await other.send(prompt('s'))
          await agent().receives('session/prompt', 2)
        }
        if (when === 'after') cancelTwice()
        await settle()
      })
      if (hasNewerTurn) {
        await user.receives(isOwn('cancel_dropped'), 2)
        expect(agent().of('session/cancel')).toEqual([])
        await clock.pass(100)
        await user.send(CANCEL)
      }
      expect((await agent().receives('session/cancel')).params).toEqual(CANCEL.params)
    })
  })
})

describe.each(TRANSPORTS)('over %s, after a restart', (_, connect) => {
  it('a request about no session is cancelled', async () => {
    const { page, agent, restart } = deploy(connect)
    const user = await page()
    agent().send({ id: 'q', method: 'elicitation/create', params: {} })
    await user.receives(isCall('elicitation/create'))
    await restart()
    expect((await user.receives(isCall('$/cancel_request'))).params).toEqual({ requestId: 'q' })
  })
})
