import { describe, expect, it } from 'vitest'
import { isResponseTo, prompt } from '../../../support/acp/client.ts'
import { deploy } from '../../../support/acp/deployment.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { until } from '../../../support/until.ts'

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
