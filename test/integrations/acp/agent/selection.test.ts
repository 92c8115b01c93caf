import { describe, expect, it } from 'vitest'
import type { AcpLimits } from '../../../../src/integrations/acp/index.ts'
import { MockAgent } from '../../../support/acp/agent.ts'
import { INITIALIZE, JSON_HEADERS, scene } from '../../../support/acp/bridge.ts'
import { prompt } from '../../../support/acp/client.ts'
import { Tab } from '../../../support/acp/tab.ts'
import { settle, until } from '../../../support/until.ts'

import { ADA, agentOf, BY_NAME, EVE, idOf, twoPages } from './shared-agent.ts'

describe('which agent a connection gets', () => {
  const naming = (id: string) => ({ _meta: { 'resumable-bus': { connection: id } } })

  it('is that of its owner, which is initialized once', async () => {
    const found = scene(BY_NAME)
    for (const headers of [ADA, EVE, ADA, EVE, ADA]) await found.initialize(headers)
    expect(found.agents).toHaveLength(2)
    expect(agentOf(found).of('initialize')).toHaveLength(1)
  })

  it('is the same if the second connection arrives before the agent has responded to the first', async () => {
    const agent = new MockAgent({ responds: false })
    const found = scene(BY_NAME, () => agent)
    const connections = [found.initialize(ADA), found.initialize(ADA)]
    const received = await agent.receives('initialize')
    agent.respond(received, { protocolVersion: 1 })
    expect(new Set((await Promise.all(connections)).map(idOf)).size).toBe(2)
    expect(found.agents).toHaveLength(1)
  })

  it.each([
    ['files', { clientCapabilities: { fs: { readTextFile: true } } }, 2],
    ['a terminal', { clientCapabilities: { terminal: true } }, 2],
    ['no files', { clientCapabilities: { fs: { readTextFile: false }, terminal: false } }, 1],
  ])('is its own if the client offers %s', async (_, params, agents) => {
    const found = scene(BY_NAME)
    await found.initialize(ADA)
    await found.initialize(ADA, params)
    expect(found.agents).toHaveLength(agents)
  })

  it('is found even if the client sends objects that cannot be converted to strings', async () => {
    const found = scene(BY_NAME)
    const odd = { toString: 0 }
    await found.initialize(ADA, { protocolVersion: odd })
    const line = await found.initialize(ADA, { _meta: { 'resumable-bus': { connection: odd } } })
    expect([await line.post({ method: odd }), found.agents.length]).toEqual([202, 1])
  })

  it('is another one at another path', async () => {
    const found = scene(BY_NAME)
    const body = JSON.stringify(INITIALIZE)
    const headers = { ...JSON_HEADERS, ...ADA }
    for (const url of ['http://one/acp', 'https://two/acp', 'http://one/other', 'http://one/acp?x']) {
      await found.bridge.handleRequest(new Request(url, { method: 'POST', headers, body }))
    }
    expect(found.agents).toHaveLength(3)
  })

  it('is the one that the client had before, even if a token in its query has changed', async () => {
    const found = scene(BY_NAME)
    const { id } = await found.initialize(ADA)
    const post = (message: object, headers = {}) =>
      found.bridge.handleRequest(
        new Request('http://host/acp?token=2', {
          method: 'POST',
          headers: { ...JSON_HEADERS, ...ADA, ...headers },
          body: JSON.stringify({ jsonrpc: '2.0', ...message }),
        }),
      )
    await post(INITIALIZE)
    const back = await post({ ...INITIALIZE, params: { protocolVersion: 1, ...naming(id) } })
    const connection = back.headers.get('acp-connection-id') as string
    await post({ method: '_hello' }, { 'acp-connection-id': connection })
    expect(found.agents.map((agent) => agent.of('_hello').length)).toEqual([1, 0])
  })

  it('is, without an owner, a new one or that of the connection that the client had before', async () => {
    const found = scene()
    const first = await found.initialize()
    await found.initialize()
    expect(found.agents).toHaveLength(2)
    const second = await found.initialize({}, naming(first.id))
    await found.initialize({}, naming(second.id))
    expect(found.agents).toHaveLength(2)
    await found.initialize({}, naming('guessed'))
    await found.initialize({}, naming(''))
    expect(found.agents).toHaveLength(4)
  })

  it('is never that of another owner, also if the client names a connection of theirs', async () => {
    const found = scene(BY_NAME)
    const { id } = await found.initialize(ADA)
    await found.initialize(EVE, naming(id))
    expect(found.agents).toHaveLength(2)
  })

  it('is a new one once the old one is gone', async () => {
    const found = scene(BY_NAME)
    await found.initialize(ADA)
    agentOf(found).exit()
    await settle()
    await found.initialize(ADA)
    expect(found.agents).toHaveLength(2)
  })
})

describe('what belongs to one owner', () => {
  it('reaches no other owner, even with guessed IDs', async () => {
    const { found, agent, first } = await twoPages()
    agent.requestPermission(first.session, 'q')
    await until(() => first.pendingRequests.length === 1)
    const eve = await Tab.open(found, EVE)
    const load = await eve.load(first.session)
    await eve.respond('q', 'yes')
    await eve.cancel()
    await eve.prompt('mine')
    const evesAgent = found.agents[1] as MockAgent
    await evesAgent.receives('session/load')
    await settle()
    expect([eve.messages, eve.responseTo(load)]).toEqual([[], undefined])
    expect([agent.of('q'), agent.of('session/cancel'), agent.of('session/prompt').length]).toEqual([
      [],
      [],
      1,
    ])
  })
})

describe('the number of agents', () => {
  function limited(limits: AcpLimits) {
    const { initialize, agents } = scene({ limits, authorize: ({ headers }) => `${headers.get('user')}` })
    return {
      page: (user: string) => initialize({ user }),
      editor: (user: string) => initialize({ user }, { clientCapabilities: { terminal: true } }),
      closed: () => agents.map(({ closed }) => closed),
    }
  }

  it("is bounded by closing an idle one, the owner's own first", async () => {
    const { page, editor, closed } = limited({ maxConnections: 2 })
    for (const user of ['bob', 'ada']) await (await page(user)).close()
    await editor('ada')
    expect(closed()).toEqual([false, true, false])
    await page('eve')
    expect(closed()).toEqual([true, true, false, false])
  })

  it("refuses an owner at their limit, and leaves others' agents alone", async () => {
    const { page, editor, closed } = limited({ maxAgents: 2, maxAgentsPerOwner: 1 })
    await (await page('bob')).close()
    await editor('ada')
    await expect(editor('ada')).rejects.toThrow('503')
    expect(closed()).toEqual([false, false])
  })

  it('never costs a running turn, to which its owner can return', async () => {
    const { page, closed } = limited({ maxAgents: 1 })
    const ada = await page('ada')
    await ada.post(prompt((await ada.newSession()).session))
    await ada.close()
    await expect(page('bob')).rejects.toThrow('503')
    await page('ada')
    expect(closed()).toEqual([false])
  })
})

describe('sessions that nobody uses', () => {
  it('stay live up to 16. Those that were left first are loaded by the agent again', async () => {
    const found = scene(BY_NAME)
    const pages: Tab[] = []
    while (pages.length < 17) pages.push(await Tab.withNewSession(found, ADA))
    const agent = agentOf(found)
    const [first, ...others] = pages as [Tab, ...Tab[]]
    for (const page of [...others, first]) await page.connection.close()
    for (const { session } of pages) await (await Tab.open(found, ADA)).load(session)
    await agent.receives('session/load')
    await settle()
    expect(agent.of('session/load').map(({ params }) => params.sessionId)).toEqual([others[0]?.session])
  })
})
