import { describe, expect, it } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { isResponseTo } from '../../../support/acp/client.ts'
import { Tab } from '../../../support/acp/tab.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'

import { ADA, agentOf, BY_NAME, idOf, together, twoPages } from './shared-agent.ts'

describe('an agent request', () => {
  it('is settled by the first result, and canceled on the other pages', async () => {
    const { found, agent, first, second } = await together()
    const silent = await Tab.open(found, ADA)
    await silent.load(first.session)
    agent.requestPermission(first.session, 'q')
    await until(() => [first, second, silent].every(({ pendingRequests }) => pendingRequests.length === 1))
    await second.respond('q')
    await first.respond('q', 'yes')
    expect((await agent.receives('q')).result).toEqual({ outcome: { outcome: 'selected', optionId: 'yes' } })
    await until(() => silent.pendingRequests.length === 0)
    await second.respond('q', 'late')
    await settle()
    expect(agent.of('q')).toHaveLength(1)
  })

  it.each(TRANSPORTS)(
    'is delivered even if it reuses the ID of one that another page has settled, over %s',
    async (_, connect) => {
      const found = scene({ authorize: () => 'ada' })
      const [first, second] = [connect(found).user, connect(found).user]
      const session = await first.start()
      await second.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await second.send({ id: 'load', method: 'session/load', params: { sessionId: session } })
      await second.receives(isResponseTo('load'))
      const agent = agentOf(found)
      const isAgentRequest = ({ method }: Message) => method === 'session/request_permission'
      agent.requestPermission(session, 0)
      await second.receives(isAgentRequest)
      await first.receives(isAgentRequest)
      await first.send({ id: 0, result: 'first' })
      await second.receives(({ method }) => method === '$/cancel_request')
      agent.requestPermission(session, 0)
      await second.receives(isAgentRequest, 2)
      await second.send({ id: second.received.filter(isAgentRequest)[1].id, result: 'second' })
      expect((await agent.receives(0, 2)).result).toBe('second')
    },
  )

  it('about a request goes to the page that sent it, under the ID that the page knows', async () => {
    const { agent, first, second } = await twoPages()
    const [one, two] = [await first.connection.get(), await second.connection.get()]
    const login = await second.connection.post({ id: 'login', method: 'authenticate', params: {} })
    expect(login).toBe(202)
    const received = await agent.receives('authenticate')
    agent.send({ id: 'e', method: 'elicitation/create', params: { requestId: received.id } })
    await two.until(({ messages }) => messages.length === 1)
    expect(two.messages[0]).toMatchObject({ id: 'e', params: { requestId: 'login' } })
    await second.connection.post({ id: 'e', error: { code: -32601, message: 'no' } })
    await agent.receives('e')
    expect(one.messages.map(idOf)).not.toContain('e')
  })
})

describe('a page that leaves', () => {
  it('closes the session for itself alone while another one is there', async () => {
    const { agent, first, second } = await together()
    const close = await second.send('session/close')
    await until(() => second.responseTo(close) !== undefined)
    expect(agent.of('session/close')).toEqual([])
    agent.chunk(first.session, 'still here')
    await until(() => first.text === 'still here')
    expect(second.text).toBe('[hello]')
    await first.send('session/close')
    await agent.receives('session/close')
  })

  it('cancels nothing, with or without a DELETE, until no page was connected for `maxUnattendedMs`', async () => {
    const clock = fakeClock()
    const { found, agent, first, second } = await together({ agentGraceMs: 1000, maxUnattendedMs: 300_000 })
    await first.connection.close()
    second.vanish()
    await settle()
    await clock.pass(299_000)
    expect([agent.of('session/cancel'), agent.closed]).toEqual([[], false])
    const third = await Tab.open(found, ADA)
    await third.load(first.session)
    await until(() => third.text === '[hello]')
    await clock.pass(3_000_000)
    expect(agent.of('session/cancel')).toEqual([])
    third.vanish()
    await settle()
    await clock.pass(300_000)
    await until(() => agent.closed)
    expect(agent.of('session/cancel')).toHaveLength(1)
    expect(found.agents).toHaveLength(1)
  })

  it('leaves no agent behind whose output ends while nobody is there', async () => {
    const { agent, close } = await scene(BY_NAME).initialize(ADA)
    await close()
    agent.exit()
    await until(() => agent.closed)
  })

  it('ends the agent at once without `agentGraceMs`, but not before it has opened a stream', async () => {
    const found = scene({ ...BY_NAME, agentGraceMs: 0 })
    const line = await found.initialize(ADA)
    await settle()
    const own = await line.get()
    expect(line.agent.closed).toBe(false)
    own.disconnect()
    await until(() => line.agent.closed)
  })

  it('cancels the turn after its grace period if it has no owner', async () => {
    const clock = fakeClock()
    const found = scene({ sessionGraceMs: 1000 })
    const tab = await Tab.withNewSession(found)
    await tab.prompt('hello')
    tab.vanish()
    await settle()
    await clock.pass(1000)
    expect(agentOf(found).of('session/cancel')).toHaveLength(1)
  })
})
