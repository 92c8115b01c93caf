import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { within } from '../../../support/until.ts'
import { type DeploymentOptions, flush, SETUPS, type Setup, setupsOf } from '../support/deployment.ts'
import { SESSION, textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { afterTurn, delayOpening, deploy, isOpen, openWith, passSeconds } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'

beforeEach(() => void fakeClock())

const prompt = (page: Page, sessionId: string) =>
  page.request('session/prompt', { sessionId, prompt: [textBlock('go')] })

const lateCancel = (viewAgeMs: number) => ({
  method: 'session/cancel',
  params: { sessionId: SESSION, _meta: { 'resumable-bus': { viewAgeMs, laterPrompts: [] } } },
})

/** One agent with `s0`, which `page` shows, and `s1`, which is unused. The editor has another agent. */
async function twoSessions(setup: Setup, capabilities?: object) {
  const agents = new StoringAgents(setup.version)
  if (capabilities) agents.capabilities = capabilities
  const { site } = deploy(setup, { connectAgent: agents.connect, agentGraceMs: 5000, cancelTimeoutMs: 1000 })
  const page = await site.create()
  await (await site.create()).close()
  return { site, agents, page, editor: await site.connect({ query: '?editor' }) }
}

describe.each(SETUPS)('version $version over $transport', (setup) => {
  test('a move is refused if the old agent is in use and does not confirm the close', async () => {
    const { agents, editor } = await twoSessions(setup)
    agents.ignored.add('session/close')
    const response = openWith(editor, { sessionId: 's1' })
    await passWithTurns(1000)
    expect([(await response).error.data.code, agents.openCount]).toEqual(['session_in_use', 0])
  })

  test('a page stays connected when a move stops its process', async () => {
    const { agents, page, editor } = await twoSessions(setup)
    await page.request('session/close', { sessionId: 's0' })
    expect(await openWith(editor, { sessionId: 's0' })).toHaveProperty('result')
    expect(await page.create()).toHaveProperty('result')
    expect(agents.processes.map(({ signal }) => signal.aborted)).toEqual([true, false, false])
  })

  test('a prompt for the session of another agent is refused', async () => {
    const { editor } = await twoSessions(setup)
    expect((await prompt(editor, 's0')).error.data.code).toBe('session_in_use')
  })

  test.each([
    ['s0', false],
    ['s1', true],
  ])(
    'with a permission pending in %s, silence after canceling s0 means frozen: %s',
    async (sessionId, isFrozen) => {
      const { agents, page } = await twoSessions(setup)
      const [process] = agents.processes
      agents.ignored.add('_resumable_bus/ping')
      void prompt(page, 's0')
      process?.send({ id: 0, method: 'session/request_permission', params: { sessionId } })
      await flush()
      page.send({ method: 'session/cancel', params: { sessionId: 's0' } })
      await passSeconds(2)
      expect(process?.signal.aborted).toBe(isFrozen)
    },
  )

  test.each(['additionalDirectories', ...(setup.version === 2 ? ['mcpServers'] : [])])(
    'omitting %s empties it',
    async (name) => {
      const { agent, page } = await afterTurn(setup)
      for (const value of [['/a'], undefined, [], ['/a']]) await openWith(page, { [name]: value })
      expect(agent.received.filter(isOpen).map(({ params }) => params[name])).toEqual([
        ['/a'],
        undefined,
        ['/a'],
      ])
    },
  )

  test('a connection cannot settle a request that it was never sent', async () => {
    const { site, agent, page } = await afterTurn(setup)
    const other = await site.connect()
    agent.send({ id: 'q', method: 'session/request_permission', params: { sessionId: SESSION } })
    await flush()
    other.send({ id: 'q', result: 'other' })
    await flush()
    page.send({ id: 'q', result: 'page' })
    await flush()
    expect(agent.received.filter(({ id }) => id === 'q').map(({ result }) => result)).toEqual(['page'])
  })

  test('the stop reason outlasts the agent, until the next turn', async () => {
    const { site, agent, page } = await afterTurn(setup, { agentGraceMs: 1000 })
    let current = page
    const seen = []
    for (const stopReason of ['max_tokens', 'end_turn']) {
      void current.prompt('more')
      await flush()
      agent.finish(stopReason)
      await flush()
      await current.close()
      await passSeconds(3)
      current = await site.join()
      seen.push(current.received.flatMap(({ params }) => (params?.update ?? params)?.stopReason ?? []))
    }
    expect(seen).toEqual([['max_tokens'], []])
  })

  test('a rejected prompt does not keep its session from another agent', async () => {
    const { site, agent } = deploy(setup)
    const page = await site.connect()
    agent.intercept = ({ id, method }) => {
      if (method === 'session/prompt')
        agent.send({ id, error: { code: -32002, message: 'Resource not found' } })
      return method === 'session/prompt'
    }
    await page.prompt('go')
    expect((await site.join({ clientCapabilities: { terminal: true } })).errors).toEqual([])
  })

  test('a page that joins while the agent closes the session opens it again', async () => {
    const { site, agent, page } = await afterTurn(setup)
    agent.intercept = ({ method }) => method === 'session/close'
    void page.request('session/close', { sessionId: SESSION })
    await flush()
    const joined = await site.join()
    agent.handle(agent.calls('session/close')[0])
    await flush()
    agent.say(' more')
    await flush()
    expect([joined.resyncReasons, joined.text]).toEqual([['session_closed'], '[go]reply more'])
  })

  test('a replay that arrives after openTimeoutMs is not left in any view', async () => {
    const { site, agent, page } = await afterTurn(setup, { openTimeoutMs: 1000, cancelTimeoutMs: 0 })
    agent.intercept = isOpen
    const response = openWith(page, { cwd: '/other' })
    await passWithTurns(1000)
    expect(await response).toHaveProperty('result')
    agent.intercept = () => false
    agent.handle(agent.received.find(isOpen))
    await flush()
    expect(page.resyncReasons).toEqual([])
    expect([page.text, (await site.join()).text]).toEqual(['[go]reply', '[go]reply'])
  })

  test('a later page learns the stop reason and the quota', async () => {
    const { site, agent, page } = await afterTurn(setup)
    void page.prompt('more')
    await flush()
    agent.send({ method: 'quota/status_update', params: { pools: [] } })
    agent.finish('max_tokens')
    await flush()
    const { received } = await site.reload(page)
    expect(received.flatMap(({ params }) => (params?.update ?? params)?.stopReason ?? [])).toEqual([
      'max_tokens',
    ])
    expect(received.filter(({ method }) => method === 'quota/status_update')).toHaveLength(1)
  })
})

describe.each(setupsOf(1))('version 1 over $transport', (setup) => {
  test('other and later pages learn the error of a turn', async () => {
    const { site, agent, page } = await afterTurn(setup)
    void page.prompt('more')
    const other = await site.join()
    const error = { code: -32603, message: 'credit exhausted' }
    agent.send({ id: agent.calls('session/prompt').at(-1).id, error })
    await flush()
    for (const { received } of [other, await site.join()]) {
      expect(received.flatMap(({ params }) => params?.error ?? [])).toEqual([error])
    }
  })

  test('an unused session stays open if the agent cannot load it', async () => {
    const { agents } = await twoSessions(setup, { sessionCapabilities: { close: {}, resume: {} } })
    await passSeconds(6)
    expect(agents.holdersOf('s1')).toHaveLength(1)
  })

  test('a session leaves an agent without session/close only once that can stop', async () => {
    const { agents, page, editor } = await twoSessions(setup, { loadSession: true })
    expect((await openWith(editor, { sessionId: 's1' })).error.data.code).toBe('session_in_use')
    await page.close()
    await flush()
    expect(await openWith(editor, { sessionId: 's1' })).toHaveProperty('result')
    expect(agents.violations).toEqual([])
  })

  test("a late cancel spares another page's newer queued prompt", async () => {
    const { site, agent, page } = await afterTurn(setup)
    const old = page.prompt('old')
    await passWithTurns(1000)
    void (await site.join()).prompt('newer')
    await flush()
    page.send(lateCancel(500))
    expect((await old).result.stopReason).toBe('cancelled')
    await flush()
    expect(agent.calls('session/prompt')).toHaveLength(3)
  })

  test('a late cancel of a queued prompt spares the newer turn ahead of it', async () => {
    const { site, agent, page } = await afterTurn(setup)
    void (await site.join()).prompt('newer')
    await flush()
    const queued = page.prompt('queued')
    page.send(lateCancel(500))
    expect([(await queued).result.stopReason, agent.calls('session/cancel')]).toEqual(['cancelled', []])
  })
})

describe.each(setupsOf(2))('version 2 over $transport', (setup) => {
  test('a session whose creator left before the response is released', async () => {
    const { site, agent } = deploy(setup, { agentGraceMs: 1000 })
    const [page] = [await site.connect(), await site.connect()]
    agent.intercept = () => true
    void page.create()
    await flush()
    await page.close()
    await flush()
    agent.handle(agent.calls('session/new')[0])
    await passWithTurns(1000)
    expect(agent.calls('session/close')).toHaveLength(1)
  })

  test('updates after the agent ends its replay reach the other pages before its response', async () => {
    const { site, agent, page } = await afterTurn(setup, { limits: { maxTranscriptBytes: 10 } })
    agent.intercept = isOpen
    void (await site.connect()).open()
    await flush()
    agent.send({
      method: 'session/update',
      params: { sessionId: SESSION, update: { sessionUpdate: 'replay_complete' } },
    })
    agent.say(' live')
    await flush()
    expect(page.text).toBe('[go]reply live')
  })

  test('a late cancel spares newer work that the agent started by itself', async () => {
    const { agent, page } = await afterTurn(setup)
    agent.setState('running')
    await flush()
    page.send(lateCancel(500))
    await flush()
    expect(agent.calls('session/cancel')).toEqual([])
  })
})

describe('the lifetime of sessions and processes', () => {
  const V1 = { version: 1, transport: 'WebSocket' } as const
  const V2 = { version: 2, transport: 'WebSocket' } as const

  /** `page` shows `s0`. The editor has another agent. */
  async function twoAgents(options: DeploymentOptions = {}, agents = new StoringAgents(1)) {
    const { site } = deploy(V1, { connectAgent: agents.connect, ...options })
    return { site, agents, page: await site.create(), editor: await site.connect({ query: '?editor' }) }
  }

  test.each([
    ['ends it in the other agents of the owner', 'ada', ['session_closed'], []],
    ['leaves other agents alone without a user ID', true, [], ['']],
  ])('deleting a session %s', async (_, owner, reasons, holders) => {
    const { agents, page, editor } = await twoAgents({ authorize: () => owner })
    await editor.request('session/delete', { sessionId: 's0' })
    await flush()
    expect([page.resyncReasons, agents.holdersOf('s0')]).toEqual([reasons, holders])
  })

  test('deleting a session tells the other pages, and not the one that asked', async () => {
    const { site, page } = await afterTurn(V1)
    const other = await site.join()
    await page.request('session/delete', { sessionId: SESSION })
    await flush()
    expect([page.resyncReasons, other.resyncReasons]).toEqual([[], ['session_closed']])
  })

  test('a session takes no prompts where it has moved from, until it is opened there again', async () => {
    const { agents, page, editor } = await twoAgents()
    await page.create()
    await page.request('session/close', { sessionId: 's0' })
    await openWith(editor, { sessionId: 's0' })
    await editor.request('session/close', { sessionId: 's0' })
    expect((await prompt(page, 's0')).error.data.code).toBe('session_in_use')
    await openWith(page, { sessionId: 's0' })
    void prompt(page, 's0')
    await flush()
    expect([agents.stored.get('s0'), agents.violations]).toEqual([['go'], []])
  })

  test('a move keeps the process in which a connected page has logged in', async () => {
    const { agents, page, editor } = await twoAgents()
    await page.request('authenticate', { methodId: 'key' })
    await page.request('session/close', { sessionId: 's0' })
    expect(await openWith(editor, { sessionId: 's0' })).toHaveProperty('result')
    expect(agents.processes[0]?.signal.aborted).toBe(false)
  })

  test.each(['a move', 'its grace period'])(
    'a session opens elsewhere only after the exit of a process that %s stops',
    async (cause) => {
      const agents = new StoringAgents(1)
      let exit = () => {}
      const exited = new Promise<void>((resolve) => {
        exit = resolve
      })
      const { page, editor } = await twoAgents(
        {
          agentGraceMs: 1000,
          connectAgent(context) {
            const { readable, writable } = agents.connect(context)
            const reader = readable.getReader()
            const output = new ReadableStream({
              pull: async (controller) => controller.enqueue((await reader.read()).value),
              cancel: () => exited,
            })
            return { readable: output, writable }
          },
        },
        agents,
      )
      await page.close()
      await passWithTurns(cause === 'a move' ? 0 : 1000)
      const response = openWith(editor, { sessionId: 's0' })
      await flush()
      expect([agents.processes[0]?.signal.aborted, agents.openCount]).toEqual([true, 0])
      exit()
      expect(await response).toHaveProperty('result')
    },
  )

  describe('after a move has stopped the process of a connected page', () => {
    async function stopped(options?: DeploymentOptions) {
      const scene = await twoAgents(options)
      await scene.page.request('session/close', { sessionId: 's0' })
      await openWith(scene.editor, { sessionId: 's0' })
      return scene
    }

    test('only a request starts a new one, which gets all requests in order', async () => {
      const { agents, page } = await stopped()
      page.send({ method: 'session/cancel', params: { sessionId: 's0' } })
      await flush()
      expect(agents.processes).toHaveLength(2)
      const responses = await Promise.all([page.create(), page.create(), page.create()])
      expect(responses.map(({ result }) => result.sessionId)).toEqual(['s1', 's2', 's3'])
      expect(agents.processes).toHaveLength(3)
    })

    test('the limits on starting the new one end once it has started', async () => {
      const { agents, page } = await stopped({ openTimeoutMs: 1000, limits: { maxPendingRequests: 2 } })
      for (let times = 0; times < 3; times++) {
        expect(await page.create()).toHaveProperty('result')
        await passWithTurns(1000)
      }
      expect(agents.processes.map(({ signal }) => signal.aborted)).toEqual([true, false, false])
    })

    test('maxPendingRequests bounds the messages that wait for the new one', async () => {
      const { site, agents, page } = await stopped({ limits: { maxPendingRequests: 2 } })
      const other = await site.connect()
      agents.ignored.add('initialize')
      for (const each of [page, page, other]) void each.create()
      await flush()
      expect(site.bridge.stats().pending).toBe(2)
    })

    test('the connection ends if the new one does not start', async () => {
      const { agents, page } = await stopped({ openTimeoutMs: 1000 })
      agents.ignored.add('initialize')
      void page.create()
      await passWithTurns(1000)
      expect(page.received.at(-1)).toMatchObject({ params: { code: 'gone' } })
      expect(agents.processes[2]?.signal.aborted).toBe(true)
    })
  })

  test('maxPendingRequests bounds the queued prompts of pages that have left', async () => {
    const { site, page } = await afterTurn(V1, { limits: { maxPendingRequests: 2 } })
    void page.prompt('running')
    for (const text of ['one', 'two']) {
      const other = await site.join()
      void other.prompt(text)
      await flush()
      await other.close()
    }
    expect((await (await site.join()).prompt('three')).error.data.code).toBe('too_many_requests')
  })

  test('a session is released after the queued prompt of a page that has left', async () => {
    const { site, agents, page } = await twoAgents({ agentGraceMs: 1000 })
    const [other] = [await site.connect(), await site.connect()]
    for (const each of [page, other]) {
      void prompt(each, 's0')
      await flush()
    }
    for (const each of [other, page]) await each.close()
    for (const _ of ['running', 'queued']) {
      await passSeconds(2)
      agents.turns.get('s0')?.()
    }
    await passWithTurns(1000)
    expect([agents.stored.get('s0'), agents.holdersOf('s0'), agents.violations]).toEqual([
      ['go', 'go'],
      [],
      [],
    ])
  })

  test.each([
    [{ sessionUpdate: 'agent_message_chunk', messageId: 'later', content: textBlock('more') }, 0],
    [{ sessionUpdate: 'usage_update', used: 1, size: 2 }, 1],
  ])('only history restarts the grace period of an unused session: %j', async (update, closes) => {
    const { site, agent, page } = await afterTurn(V2, { agentGraceMs: 1000 })
    await site.connect()
    await page.close()
    await passWithTurns(900)
    agent.update(update)
    await passWithTurns(900)
    expect(agent.calls('session/close')).toHaveLength(closes)
    await passWithTurns(100)
    expect(agent.calls('session/close')).toHaveLength(1)
  })

  test('an unused session is released only after the agent has forked it', async () => {
    const { site, agents, page } = await twoAgents({ agentGraceMs: 1000 })
    agents.ignored.add('session/fork')
    void (await site.connect()).request('session/fork', { sessionId: 's0', cwd: '/' })
    await page.close()
    await passSeconds(2)
    expect(agents.holdersOf('s0')).toEqual([''])
  })

  test('a session that the agent creates after openTimeoutMs is released', async () => {
    const { site, agent, diagnostics } = deploy(V2, { openTimeoutMs: 1000, agentGraceMs: 1000 })
    agent.intercept = ({ method }) => method === 'session/new'
    const response = (await site.connect()).create()
    await passWithTurns(1000)
    expect((await response).error.data.code).toBe('open_timeout')
    expect(diagnostics).toContainEqual(expect.objectContaining({ type: 'open_timeout' }))
    agent.handle(agent.calls('session/new')[0])
    await passWithTurns(1000)
    expect(agent.calls('session/close')).toHaveLength(1)
  })

  test('work in a session that no page can see is reported, and does not keep the agent running', async () => {
    const { site, agent, diagnostics } = deploy(V2, { agentGraceMs: 1000 })
    const pages = [await site.connect(), await site.connect()]
    agent.update({ sessionUpdate: 'state_update', state: 'running' }, 'unknown')
    await flush()
    expect(diagnostics).toContainEqual(
      expect.objectContaining({ type: 'message_dropped', sessionId: 'unknown' }),
    )
    for (const page of pages) await page.close()
    await passWithTurns(1000)
    expect(agent.isRunning).toBe(false)
  })

  test('sessions that the agent mentions while it creates one are bounded in number', async () => {
    const { site, agent } = deploy(V1)
    const [page] = [await site.connect(), await site.connect()]
    agent.intercept = () => true
    void page.create()
    await flush()
    for (let n = 0; n < 50; n++) agent.request('_ask', { sessionId: `unknown ${n}` })
    await flush()
    expect(site.bridge.stats().pending).toBeLessThan(25)
  })

  test('a queued prompt fails when its session is deleted', async () => {
    const { site, page } = await afterTurn(V1)
    void page.prompt('running')
    const queued = (await site.join()).prompt('queued')
    await flush()
    await page.request('session/delete', { sessionId: SESSION })
    expect((await within(queued, 'the response')).error.data.code).toBe('closed')
  })

  test("a page that leaves does not take another page's queued request with it", async () => {
    const { site, agent } = deploy(V1)
    const [first, second, leaving] = [await site.connect(), await site.connect(), await site.connect()]
    delayOpening(agent, 100)
    void first.open()
    const queued = second.open()
    await flush()
    await leaving.close()
    await passWithTurns(100)
    expect(await within(queued, 'the response')).toHaveProperty('result')
  })

  test.each(['session/prompt', 'session/close'])('a failed %s leaves the session as it was', async (name) => {
    const { site, agent, page } = await afterTurn(V1)
    agent.intercept = ({ id, method }) => {
      if (method === name) agent.send({ id, error: { code: -32603, message: 'Internal error' } })
      return method === name
    }
    await page.request(name, { sessionId: SESSION, prompt: [] })
    agent.say(' more')
    await flush()
    expect([page.text, (await site.join()).text]).toEqual(['[go]reply more', '[go]reply more'])
    expect(agent.received.filter(isOpen)).toEqual([])
  })

  test('a page is told when a slow close ends the session that it has opened meanwhile', async () => {
    const { site, agent, page } = await afterTurn(V2, { agentGraceMs: 1000, cancelTimeoutMs: 1000 })
    const next = await site.connect()
    agent.intercept = ({ method }) => method === 'session/close'
    await page.close()
    await passWithTurns(1000)
    const response = next.open()
    await flush()
    expect(agent.received.filter(isOpen)).toEqual([])
    await passWithTurns(1000)
    await response
    agent.handle(agent.calls('session/close')[0])
    await flush()
    expect(next.resyncReasons).toEqual(['session_closed'])
  })

  test('a second response of the agent is dropped and reported', async () => {
    const { agent, page, diagnostics } = await afterTurn(V1)
    const { id } = await page.request('session/list', {})
    agent.handle(agent.calls('session/list')[0])
    await flush()
    expect(page.received.filter((message) => message.id === id)).toHaveLength(1)
    expect(diagnostics).toContainEqual(expect.objectContaining({ type: 'message_dropped' }))
  })
})
