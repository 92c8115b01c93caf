import { describe, expect, it } from 'vitest'
import type { AcpLimits } from '../../../../src/integrations/acp/index.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { isResponseTo, prompt } from '../../../support/acp/client.ts'
import { deploy } from '../../../support/acp/deployment.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { until } from '../../../support/until.ts'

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

describe.each(TRANSPORTS)('over %s', (_, connect) => {
  it('a connection that needs one agent too many is refused', async () => {
    const { page, server } = deploy(connect, { authorize: () => true, limits: { maxAgents: 1 } })
    await page()
    await expect(page()).rejects.toThrow(/503|1013/)
    expect(server.agents).toHaveLength(1)
  })

  it.each([
    ['session/cancel', { sessionId: 's' }],
    ['$/cancel_request', { requestId: 1 }],
  ])('an agent that stays silent after %s is replaced', async (method, params) => {
    const clock = fakeClock()
    const { page, agent, server } = deploy(connect)
    const user = await page('session/new')
    await user.send(prompt('s'))
    await clock.pass(20_000)
    await user.send({ method, params })
    await agent().receives(method)
    await clock.pass(9999)
    expect(agent().closed).toBe(false)
    await clock.pass(1)
    expect(await user.receives(isResponseTo(1))).toHaveProperty('error')
    await until(() => agent().closed)
    expect(server.diagnostics).toContainEqual(
      expect.objectContaining({ type: 'agent_closed', reason: 'frozen' }),
    )
    expect((await page('session/load')).opened).toHaveProperty('result')
    expect(server.agents).toHaveLength(2)
  })

  it.each(['responds to pings', 'ends the turn', 'waits for the user'])(
    'an agent that %s is not frozen',
    async (what) => {
      const clock = fakeClock()
      const { page, agent, server } = deploy(connect, { cancelTimeoutMs: 100 }, ({ id, method }, agent) => {
        if (what === 'responds to pings' && method === '_resumable_bus/ping')
          agent.send({ id, error: { code: -32601 } })
        return false
      })
      const user = await page('session/new')
      await user.send(prompt('s'))
      await user.send({ method: 'session/cancel', params: { sessionId: 's' } })
      await agent().receives('session/cancel')
      if (what === 'ends the turn') agent().respond({ id: 1 })
      if (what === 'waits for the user') agent().requestPermission('s', 'q')
      await clock.pass(1000)
      expect(await user.request('session/list')).toHaveProperty('result')
      expect(server.agents.map(({ closed }) => closed)).toEqual([false])
    },
  )
})
