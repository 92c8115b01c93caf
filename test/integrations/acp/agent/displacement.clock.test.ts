import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { rawSocket } from '../bridge/raw-socket.ts'
import { type DeploymentOptions, flush, SETUPS, type Setup, setupsOf } from '../support/deployment.ts'
import { textBlock } from '../support/model-agent.ts'
import { deploy, openWith, passSeconds } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'

beforeEach(() => void fakeClock())

const HOUR = 3_600_000
const LIMITS = ['maxConnections', 'maxAgents', 'maxAgentsPerOwner']

/** An editor with the chats `s0` and `s1`. The query `?bob` is another user. */
async function twoChats(
  setup: Setup,
  options: DeploymentOptions = {},
  capabilities: object = { loadSession: true },
) {
  const agents = Object.assign(new StoringAgents(setup.version), { capabilities })
  const { site } = deploy(setup, {
    connectAgent: agents.connect,
    authorize: ({ url }) => (url.includes('?bob') ? 'bob' : 'ada'),
    sessionGraceMs: HOUR,
    connectionGraceMs: HOUR,
    ...options,
  })
  const editor = await site.create({ clientCapabilities: { terminal: true } })
  await editor.create()
  return {
    site,
    agents,
    editor,
    isStopped: () => agents.processes[0]?.signal.aborted,
    async prompt(sessionId: string) {
      void editor.request('session/prompt', { sessionId, prompt: [textBlock('go')] })
      await flush()
    },
    update: (sessionId: string, update: object) =>
      agents.processes[0]?.send({ method: 'session/update', params: { sessionId, update } }),
    async vanish() {
      await flush()
      editor.network.goOffline()
      await flush()
    },
    async openElsewhere(sessionId: string) {
      await flush()
      const { error } = await openWith(await site.connect({ query: '?other' }), { sessionId })
      return error?.data.code ?? 'opened'
    },
    /** Sends only `initialize`, and returns the status. */
    async arrive(query: string) {
      const body = JSON.stringify({
        jsonrpc: '2.0',
        id: 0,
        method: 'initialize',
        params: { protocolVersion: setup.version },
      })
      const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
      return (await site.bridge.handleRequest(new Request(`http://host/acp${query}`, init))).status
    },
  }
}

describe.each(SETUPS)('version $version over $transport', (setup) => {
  test('an absent editor gives way with its other chat and its login, and recovers both when it returns', async () => {
    const { agents, editor, vanish, openElsewhere, isStopped } = await twoChats(setup)
    await editor.request(setup.version === 1 ? 'authenticate' : 'auth/login', { methodId: 'key' })
    await vanish()
    expect([await openElsewhere('s0'), isStopped()]).toEqual(['opened', true])
    agents.needsLogin = true
    editor.network.goOnline()
    await passSeconds(3)
    const notices = editor.received.filter(({ method }) =>
      /state_resync_required|session_expired/.test(method),
    )
    expect(new Set(notices.map(({ params }) => params.sessionId))).toEqual(new Set(['s0', 's1']))
    expect(await openWith(editor, { sessionId: 's1' })).toHaveProperty('result')
    expect([agents.processes.at(-1)?.isLoggedIn, agents.holdersOf('s0'), agents.violations]).toEqual([
      true,
      ['?other'],
      [],
    ])
  })

  test.each([
    ['session/request_permission', { sessionId: 's0' }],
    ['mcp/message', { serverId: 'tools' }],
  ])('a turn gives way only once it waits for an absent client, with %s', async (method, params) => {
    const { agents, prompt, vanish, openElsewhere } = await twoChats(setup)
    await prompt('s0')
    await vanish()
    expect(await openElsewhere('s0')).toBe('session_in_use')
    agents.processes[0]?.send({ id: 0, method, params })
    expect(await openElsewhere('s0')).toBe('opened')
  })

  test.each([
    ['session/request_permission', true, 'opened'],
    ['_vendor/ask', false, 'opened'],
    ['_vendor/ask', true, 'session_in_use'],
  ])(
    'with %s pending and later output: %s, 30 s of silence lead to %s',
    async (method, hasOutput, outcome) => {
      const { agents, prompt, update, vanish, openElsewhere } = await twoChats(setup)
      await prompt('s0')
      agents.processes[0]?.send({ id: 0, method, params: { sessionId: 's0' } })
      await vanish()
      await passWithTurns(1000)
      if (hasOutput)
        update('s0', { sessionUpdate: 'agent_message_chunk', messageId: 'm', content: textBlock('more') })
      expect(await openElsewhere('s0')).toBe('session_in_use')
      await passWithTurns(30_000)
      expect(await openElsewhere('s0')).toBe(outcome)
    },
  )

  test('two turns give way once each can be waiting for the MCP server of an absent client', async () => {
    const { agents, prompt, vanish, openElsewhere } = await twoChats(setup)
    const call = (id: number) =>
      agents.processes[0]?.send({ id, method: 'mcp/message', params: { serverId: 'tools' } })
    await prompt('s0')
    await prompt('s1')
    await vanish()
    call(0)
    expect(await openElsewhere('s0')).toBe('session_in_use')
    call(1)
    expect(await openElsewhere('s0')).toBe('opened')
  })

  test("at maxAgents, an absent editor gives way before another user's idle agent", async () => {
    const { site, agents, vanish, arrive } = await twoChats(setup, { limits: { maxAgents: 2 } })
    await (await site.connect({ query: '?bob' })).close()
    await vanish()
    expect(await arrive('?other')).toBe(200)
    expect(agents.processes.map(({ signal }) => signal.aborted)).toEqual([true, false, false])
  })

  test("at maxAgents, another user's idle agent goes before a turn that waits", async () => {
    const { site, agents, prompt, vanish, arrive } = await twoChats(setup, { limits: { maxAgents: 2 } })
    await (await site.connect({ query: '?bob' })).close()
    await prompt('s0')
    agents.ask('s0')
    await vanish()
    expect(await arrive('?other')).toBe(200)
    expect(agents.processes.map(({ signal }) => signal.aborted)).toEqual([false, true, false])
  })

  test.each(LIMITS)(
    'at %s, a client that reconnects ends no turn, until its user asks for a chat',
    async (limit) => {
      const { site, agents, editor, vanish } = await twoChats(setup, { limits: { [limit]: 1 } })
      await vanish()
      const other = await site.create({ query: '?other', clientCapabilities: { terminal: true } })
      void other.request('session/prompt', { sessionId: 's2', prompt: [textBlock('go')] })
      await flush()
      agents.ask('s2')
      await flush()
      other.network.goOffline()
      editor.network.goOnline()
      await passSeconds(3)
      expect([agents.holdersOf('s2'), [...agents.waiting]]).toEqual([['?other'], ['s2']])
      const opened = openWith(editor, { sessionId: 's0' })
      await passSeconds(20)
      expect(await opened).toHaveProperty('result')
    },
  )

  test('a chat returns to a spared process once it is opened again, and the other chat keeps its turn', async () => {
    const capabilities = { loadSession: true, sessionCapabilities: { close: {} } }
    const { site, agents, editor, prompt, vanish, isStopped } = await twoChats(setup, {}, capabilities)
    await prompt('s1')
    agents.ask('s1')
    await vanish()
    const other = await site.connect({ query: '?other' })
    await openWith(other, { sessionId: 's0' })
    void other.request('session/prompt', { sessionId: 's0', prompt: [textBlock('away')] })
    await flush()
    agents.turns.get('s0')?.()
    await flush()
    await other.close()
    editor.network.goOnline()
    await passSeconds(3)
    expect(await editor.request('session/prompt', { sessionId: 's0', prompt: [] })).toMatchObject({
      error: { message: expect.stringContaining('open it again'), data: { code: 'session_in_use' } },
    })
    expect(await openWith(editor, { sessionId: 's0' })).toHaveProperty('result')
    await prompt('s0')
    expect([agents.stored.get('s0'), agents.violations]).toEqual([['away', 'go'], []])
    expect([isStopped(), [...agents.waiting]]).toEqual([false, ['s1']])
  })

  test('work in another chat keeps the process running', async () => {
    const { prompt, vanish, openElsewhere, isStopped } = await twoChats(setup)
    await prompt('s1')
    await vanish()
    await openElsewhere('s0')
    expect(isStopped()).toBe(false)
  })

  test('a client without a user ID does not give way', async () => {
    const { vanish, openElsewhere } = await twoChats(setup, { authorize: () => true })
    await vanish()
    expect(await openElsewhere('s0')).toBe('session_in_use')
  })

  test.each(LIMITS)('at %s, a client gives way once it is absent, and only to its owner', async (limit) => {
    const { site, vanish, arrive, isStopped } = await twoChats(setup, { limits: { [limit]: 1 } })
    expect(await arrive('?other')).toBe(503)
    await vanish()
    expect([await arrive('?bob'), isStopped()]).toEqual([limit === 'maxAgentsPerOwner' ? 200 : 503, false])
    expect(await openWith(await site.connect({ query: '?other' }), { sessionId: 's0' })).toHaveProperty(
      'result',
    )
    expect(site.bridge.stats().connections).toBe(limit === 'maxAgentsPerOwner' ? 2 : 1)
  })

  test('a session that has run a tool is kept for its jobs, unless the agent would report them', async () => {
    const agents = new StoringAgents(setup.version)
    const { site } = deploy(setup, {
      connectAgent: agents.connect,
      agentGraceMs: 1000,
      maxUnattendedMs: 4000,
    })
    const [tab] = [await site.create(), await site.connect()]
    void tab.request('session/prompt', { sessionId: 's0', prompt: [textBlock('build')] })
    await flush()
    const update = {
      sessionUpdate: setup.version === 1 ? 'tool_call' : 'tool_call_update',
      toolCallId: 'b',
      title: 'Build',
    }
    agents.processes[0]?.send({ method: 'session/update', params: { sessionId: 's0', update } })
    agents.turns.get('s0')?.()
    await flush()
    await tab.close()
    await passSeconds(3)
    expect(agents.holdersOf('s0')).toHaveLength(setup.version === 1 ? 1 : 0)
    await passSeconds(2)
    expect(agents.holdersOf('s0')).toEqual([])
  })
})

describe.each(setupsOf(2))('version 2 over $transport', (setup) => {
  test('a turn that requires action gives way, unless it writes output beside its request', async () => {
    const [waiting, streaming] = [await twoChats(setup), await twoChats(setup)]
    for (const { prompt, update, vanish } of [waiting, streaming]) {
      await prompt('s0')
      update('s0', { sessionUpdate: 'state_update', state: 'requires_action' })
      await vanish()
    }
    streaming.agents.ask('s0')
    await passWithTurns(1000)
    streaming.update('s0', {
      sessionUpdate: 'agent_message_chunk',
      messageId: 'm',
      content: textBlock('more'),
    })
    expect(await waiting.openElsewhere('s0')).toBe('opened')
    expect(await streaming.openElsewhere('s0')).toBe('session_in_use')
  })
})

describe.each(setupsOf(1))('version 1 over $transport', (setup) => {
  test('a move spares a process in which another chat has run a tool, since that may have left a job', async () => {
    const capabilities = { loadSession: true, sessionCapabilities: { close: {} } }
    const { agents, prompt, update, vanish, openElsewhere, isStopped } = await twoChats(
      setup,
      {},
      capabilities,
    )
    await prompt('s1')
    update('s1', { sessionUpdate: 'tool_call', toolCallId: 'b', title: 'Build' })
    agents.turns.get('s1')?.()
    await vanish()
    expect([await openElsewhere('s0'), isStopped()]).toEqual(['opened', false])
  })

  test('nobody gives way to a client that another limit refuses', async () => {
    const { site, editor, arrive } = await twoChats(setup, { limits: { maxConnections: 2, maxAgents: 1 } })
    await editor.close()
    await flush()
    const [absent] = [await site.create(), await site.create()]
    absent.unload()
    await flush()
    expect([await arrive('?other'), site.bridge.stats().connections]).toEqual([503, 2])
  })

  test('a chat that the agent cannot load does not move', async () => {
    const { vanish, openElsewhere, agents } = await twoChats(
      setup,
      {},
      { sessionCapabilities: { close: {} } },
    )
    await vanish()
    expect([await openElsewhere('s0'), agents.holdersOf('s0')]).toEqual(['session_in_use', ['']])
  })

  test.each(LIMITS)('at %s, neither work nor the only copy of a chat gives way', async (limit) => {
    const options = { limits: { [limit]: 1 } }
    const [working, unstored] = [await twoChats(setup, options), await twoChats(setup, options, {})]
    await working.prompt('s1')
    for (const { vanish, arrive, isStopped } of [working, unstored]) {
      await vanish()
      expect([await arrive('?other'), isStopped()]).toEqual([503, false])
    }
  })
})

test.each(LIMITS)('at %s, a new client has ten seconds to open its first stream', async (limit) => {
  const { editor, arrive } = await twoChats({ version: 1, transport: 'HTTP' }, { limits: { [limit]: 1 } })
  await editor.close()
  await flush()
  expect([await arrive('?a'), await arrive('?b')]).toEqual([200, 503])
  await passWithTurns(10_000)
  expect(await arrive('?b')).toBe(200)
})

describe('at maxConnections', () => {
  const setup = { version: 1, transport: 'WebSocket' } as const
  const limits = { maxConnections: 1, maxAgents: 2 }

  test("an absent client's connection ends for its owner's next one, and for no other user's", async () => {
    const { site, vanish } = await twoChats(setup, { limits })
    await vanish()
    expect(await site.bridge.handleUpgrade(new Request('http://host/acp?bob'))).toMatchObject({ status: 503 })
    await site.connect()
    expect(site.bridge.stats().connections).toBe(1)
  })

  test('a socket that was accepted in case it resumes cannot open another connection', async () => {
    const { site } = await twoChats(setup, { limits })
    const { socket, read } = await rawSocket(site)
    expect([read, socket.readyState > 1, site.bridge.stats().connections]).toEqual([[], true, 1])
  })
})
