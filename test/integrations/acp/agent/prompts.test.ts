import { describe, expect, it } from 'vitest'
import { scene } from '../../../support/acp/bridge.ts'
import { Tab } from '../../../support/acp/tab.ts'
import { until } from '../../../support/until.ts'

import { ADA, agentOf, BY_NAME, together, twoPages } from './shared-agent.ts'

describe('a prompt', () => {
  it('is shown to the other pages, which are notified when its turn starts and ends', async () => {
    const { agent, first, second, prompt } = await together()
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => first.responseTo(prompt) !== undefined)
    const next = await second.prompt('and now?')
    agent.respond(await agent.receives('session/prompt', 2), { stopReason: 'refusal' })
    await until(() => second.responseTo(next) !== undefined && first.turns.length === 2)
    expect([first.text, first.turns]).toEqual(['[and now?]', ['running', 'refusal']])
    expect([second.text, second.turns]).toEqual(['[hello]', ['running', 'end_turn']])
  })

  it('without an ID starts no turn, since nothing would end it', async () => {
    const found = scene(BY_NAME)
    const first = await Tab.withNewSession(found, ADA)
    const second = await Tab.open(found, ADA)
    await second.load(first.session)
    await until(() => second.turns.length === 1)
    await first.connection.post({ method: 'session/prompt', params: { sessionId: first.session } })
    agentOf(found).chunk(first.session, 'after it')
    await until(() => second.text === 'after it')
    expect(second.turns).toEqual(['idle'])
  })

  it('waits while the turn of another page runs, and not for a turn of its own', async () => {
    const { agent, first, second } = await together()
    await second.prompt('second')
    await first.prompt('more')
    await agent.receives('session/prompt', 2)
    const texts = () => agent.of('session/prompt').map(({ params }) => params.prompt[0].text)
    expect(texts()).toEqual(['hello', 'more'])
    for (const { id } of agent.of('session/prompt')) agent.respond({ id }, { stopReason: 'end_turn' })
    await agent.receives('session/prompt', 3)
    expect(texts()).toEqual(['hello', 'more', 'second'])
  })

  it('in the queue runs after its page has left, but not after the page has closed the session', async () => {
    const { found, agent, first, second } = await together()
    const third = await Tab.open(found, ADA)
    await third.load(first.session)
    const dropped = await third.prompt('never')
    await second.prompt('later')
    await third.send('session/close')
    await until(() => third.responseTo(dropped) !== undefined)
    expect(third.responseTo(dropped)?.result).toEqual({ stopReason: 'cancelled' })
    await second.connection.close()
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    agent.respond(await agent.receives('session/prompt', 2), { stopReason: 'end_turn' })
    await until(() => first.turns.length === 2)
    expect([first.text, agent.of('session/prompt').length]).toEqual(['[later]', 2])
  })

  it('in the queue resolves as `cancelled` when any page cancels', async () => {
    const { agent, first, second } = await together()
    const waiting = await second.prompt('second')
    await first.cancel()
    await until(() => second.responseTo(waiting) !== undefined)
    expect(second.responseTo(waiting)?.result).toEqual({ stopReason: 'cancelled' })
    expect(agent.of('session/cancel')).toHaveLength(1)
    expect(agent.of('session/prompt')).toHaveLength(1)
  })

  it('is cancelled under the id that its agent knows', async () => {
    const { agent, first, second, prompt } = await together()
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => first.responseTo(prompt) !== undefined)
    const next = await second.prompt('second')
    const heard = await agent.receives('session/prompt', 2)
    expect(heard.id).not.toBe(next)
    await second.connection.post({ method: '$/cancel_request', params: { requestId: next } })
    expect((await agent.receives('$/cancel_request')).params).toEqual({ requestId: heard.id })
  })

  it('is reported to the page that replaced its sender', async () => {
    const { agent, first, second } = await twoPages()
    first.vanish()
    await second.load(first.session)
    await until(() => second.turns.length === 1)
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => second.turns.length === 2)
    expect(second.turns).toEqual(['running', 'end_turn'])
  })
})

describe('a page that loads its session again while its own turn runs', () => {
  it('receives the response to its prompt once, and is notified of the end like any other page', async () => {
    const { agent, first, prompt } = await twoPages()
    const load = await first.load(first.session)
    await until(() => first.responseTo(load) !== undefined)
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => first.turns.length === 2)
    expect(first.turns).toEqual(['running', 'end_turn'])
    expect(first.messages.filter(({ id, method }) => id === prompt && !method)).toHaveLength(1)
  })
})
