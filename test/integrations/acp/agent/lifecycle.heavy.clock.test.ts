import { beforeEach, describe, expect, test } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, pass, SETUPS, type Setup, setupsOf } from '../support/deployment.ts'
import { SESSION, textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { afterTurn, deploy, isOpen, openWith, passSeconds } from '../support/scenes.ts'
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
    await pass(1000)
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
    await pass(1000)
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
    await pass(1000)
    expect(agent.calls('session/close')).toHaveLength(1)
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
