import { describe, expect, it } from 'vitest'
import type { Message, MockAgent } from '../../../support/acp/agent.ts'
import { isChunk } from '../../../support/acp/client.ts'
import { deploy, isCall, isReopened } from '../../../support/acp/deployment.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { until } from '../../../support/until.ts'

describe.each(TRANSPORTS)('over %s, after a restart', (_, connect) => {
  it('a session is reopened with its parameters and current option values', async () => {
    const { page, agent, update, restart } = deploy(connect)
    const kept = {
      cwd: '/',
      additionalDirectories: ['/lib'],
      systemPrompt: { mode: 'append' },
      _meta: { a: 1 },
    }
    const configOptions = [{ configId: 'mode', value: 'auto' }]
    const user = await page('session/fork', { ...kept, configOptions, sessionId: 'source', cursorId: 'c' })
    update('s', 'config_option_update', { configOptions: [{ id: 'mode', currentValue: 'ask' }] })
    await user.receives(isChunk)
    await restart()
    await user.receives(isReopened)
    expect(agent().of('session/load')[0].params).toEqual({
      ...kept,
      sessionId: 's',
      mcpServers: [],
      configOptions: [{ configId: 'mode', value: 'ask' }],
    })
  })

  it("the replay is hidden, a subagent's included, but a notice is not", async () => {
    const { page, update, restart } = deploy(connect, {}, ({ method }, agent): boolean => {
      if (method !== 'session/load') return false
      update('s', 'subagent_update', { sessionId: 'child' })
      agent.chunk('child', 'old')
      update('s', 'notice')
      return false
    })
    const user = await page('session/new')
    await restart()
    await user.receives(isReopened)
    expect(user.updates()).toEqual(['s notice'])
  })

  describe.each([
    ['authenticate', 'logout'],
    ['auth/login', 'auth/logout'],
  ])('%s', (login, logout) => {
    function demandLogin({ id, method }: Message, agent: MockAgent): boolean {
      if (method !== 'session/load' || agent.of(login).length > 0) return false
      agent.send({ id, error: { code: -32000 } })
      return true
    }

    it.each(['nobody', 'this page', 'another page'])(
      'is repeated only without a logout (by %s)',
      async (who) => {
        const { page, agent, restart } = deploy(connect, {}, demandLogin)
        const user = await page(login, { methodId: 'key' })
        if (who === 'this page') await user.request(logout)
        if (who === 'another page') await page(logout, {})
        await user.request('session/new')
        await restart()
        const { params } = await user.receives(isCall('_resumable_bus/state_resync_required'))
        expect(params.reason).toBe(who === 'nobody' ? 'session_reopened' : 'reopen_failed')
        expect(agent().of(login)).toHaveLength(who === 'nobody' ? 1 : 0)
      },
    )
  })

  it('the last setting of each provider is repeated before any session opens', async () => {
    const { page, agent, restart } = deploy(connect)
    const user = await page('session/new')
    for (const providerId of 'ab') await user.request('providers/set', { providerId })
    await user.request('providers/disable', { providerId: 'b' })
    await restart()
    await user.receives(isReopened)
    expect(agent().received.map(({ method }) => method)).toEqual([
      'initialize',
      'providers/set',
      'providers/disable',
      'session/load',
    ])
  })

  it('the stream fails rather than use another provider', async () => {
    let rejects = false
    const { page, agent, restart } = deploy(connect, {}, ({ id }, agent) => {
      if (rejects) agent.send({ id, error: { code: -32602 } })
      return rejects
    })
    const user = await page('session/new')
    await user.request('providers/set', { providerId: 'a' })
    rejects = true
    await restart()
    await until(() => user.outcome() !== undefined)
    expect(user.outcome()).toMatchObject({ code: 'connection_lost', cause: { code: -32602 } })
    expect(agent().of('session/load')).toEqual([])
  })
})

it.each(TRANSPORTS)(
  'over %s, a client that returns to the same agent keeps its open requests and repeats no setting',
  async (_, connect) => {
    const clock = fakeClock()
    const { page, agent, server } = deploy(connect, { sessionGraceMs: 50, connectionGraceMs: 50 })
    const user = await page('providers/set', { providerId: 'a' })
    agent().send({ id: 'q', method: 'elicitation/create', params: {} })
    await user.receives(isCall('elicitation/create'))
    user.goOffline()
    await until(() => server.bridge.stats().streams === 0)
    await clock.pass(100)
    expect(server.bridge.stats().connections).toBe(0)
    user.network.down = () => false
    await clock.pass(100)
    await user.send({ id: 'q', result: 'yes' })
    expect((await agent().receives('q')).result).toBe('yes')
    expect(agent().of('providers/set')).toHaveLength(1)
  },
)
