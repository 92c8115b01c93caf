import { describe, expect, it } from 'vitest'
import { isResponseTo, prompt } from '../../../support/acp/client.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'
import { deployVersion, isOwn, isResync, TRANSPORTS_AND_VERSIONS } from './versioned-deployment.ts'

const CANCEL = { method: 'session/cancel', params: { sessionId: 's' } }
const isDropped = isOwn('cancel_dropped')

describe.each(TRANSPORTS_AND_VERSIONS)('over $transport in version $version', ({ connect, version }) => {
  /** A page whose prompt is pending, and whose messages are lost from now on. */
  async function losingMessages() {
    const clock = fakeClock()
    const deployment = deployVersion(connect, version)
    const user = await deployment.page()
    await user.create()
    await user.send(prompt('s'))
    const agent = deployment.agent()
    const pending = await agent.receives('session/prompt')
    user.loseMessages()
    /** Resolves when the agent has received everything that the page wrote. */
    async function flush(): Promise<void> {
      await user.send({ method: '_marker', params: { sessionId: 's' } })
      await agent.receives('_marker')
    }
    return { ...deployment, clock, user, agent, pending, flush }
  }

  it('a lost cancel is resent while its prompt is pending', async () => {
    const { clock, user, agent, flush } = await losingMessages()
    void user.send(CANCEL)
    await user.outage(clock)
    await flush()
    expect(agent.of('session/cancel')).toEqual([{ jsonrpc: '2.0', ...CANCEL }])
    expect(user.received.filter(isDropped)).toEqual([])
  })

  it.each(['before', 'after'])(
    "a lost cancel stops another page's turn that began %s this page joined",
    async (when) => {
      const clock = fakeClock()
      const { page, agent, update } = deployVersion(connect, version)
      const [other, user] = [await page(), await page()]
      await other.create()
      if (when === 'after') await user.load()
      await settle()
      await clock.pass(10)
      await other.send(prompt('s'))
      const pending = await agent().receives('session/prompt')
      if (version === 2) {
        agent().respond(pending)
        update({ sessionUpdate: 'state_update', state: 'running' })
      }
      if (when === 'before') await user.load()
      await user.receives(({ params }) => (params?.update ?? params)?.state === 'running')
      user.loseMessages()
      void user.send(CANCEL)
      await user.outage(clock)
      expect((await agent().receives('session/cancel')).params).toEqual(CANCEL.params)
    },
  )

  it('a lost cancel reaches a subagent', async () => {
    const { clock, user, agent, update } = await losingMessages()
    update({ sessionUpdate: 'subagent_update', sessionId: 'child' })
    void user.send({ ...CANCEL, params: { sessionId: 'child' } })
    await user.outage(clock)
    expect((await agent.receives('session/cancel')).params).toEqual({ sessionId: 'child' })
  })

  it('a lost cancel is resent although a prompt followed it', async () => {
    const { clock, user, agent, flush } = await losingMessages()
    for (const message of [CANCEL, prompt('s', 'next')]) void user.send(message)
    await user.outage(clock)
    await flush()
    expect(agent.of('session/cancel')).toHaveLength(1)
  })

  it("a cancel that has arrived does not also stop the page's next prompt", async () => {
    const clock = fakeClock()
    const { page, agent } = deployVersion(connect, version)
    const user = await page()
    await user.create()
    for (const message of [prompt('s'), CANCEL, prompt('s', 'next')]) await user.send(message)
    await agent().receives('session/prompt', 2)
    await user.outage(clock)
    await user.send({ method: '_marker', params: { sessionId: 's' } })
    await agent().receives('_marker')
    expect(agent().of('session/cancel')).toHaveLength(1)
  })

  it("cancels from an outage never stop another page's newer turn, and the user is told", async () => {
    const { clock, user, agent, pending, page, flush } = await losingMessages()
    // Over HTTP, the second waits in `writable` until the connection is lost.
    for (const cancel of [CANCEL, CANCEL]) void user.send(cancel)
    await user.outage(clock, async () => {
      agent.respond(pending, { stopReason: 'end_turn' })
      const other = await page()
      await other.load()
      await other.send(prompt('s', 'newer'))
      await agent.receives('session/prompt', 2)
    })
    await flush()
    expect(agent.of('session/cancel')).toEqual([])
    expect(user.received.filter(isDropped).map(({ params }) => params)).toEqual([
      CANCEL.params,
      CANCEL.params,
    ])
  })

  it('a cancel is sent normally once the session is reopened', async () => {
    const { clock, user, agent } = await losingMessages()
    await user.outage(clock)
    await user.receives(isResync)
    await user.send(CANCEL)
    expect(await agent.receives('session/cancel')).toMatchObject(CANCEL)
  })

  it('a lost $/cancel_request reaches the prompt that it names', async () => {
    const { clock, user, agent, pending } = await losingMessages()
    void user.send({ method: '$/cancel_request', params: { requestId: 1 } })
    await user.outage(clock)
    expect((await agent.receives('$/cancel_request')).params).toEqual({ requestId: pending.id })
  })

  it('a prompt that may have been lost fails, and is not sent again', async () => {
    const { clock, user, agent, flush } = await losingMessages()
    void user.send(prompt('s', 'lost'))
    await user.outage(clock)
    await flush()
    expect((await user.receives(isResponseTo('lost'))).error.data.code).toBe('connection_lost')
    expect(agent.of('session/prompt')).toHaveLength(1)
  })

  it('a cancel follows the prompt that waited with it for the reopened session', async () => {
    const { page, behavior, restart, agent, openRequests, server } = deployVersion(connect, version)
    const user = await page()
    await user.create()
    behavior.onOpen = () => true
    await restart()
    await until(() => server.agents.length > 0 && openRequests().length > 0)
    for (const message of [prompt('s'), CANCEL]) await user.send(message)
    await settle()
    const next = agent()
    behavior.onOpen = () => false
    next.respond(openRequests()[0])
    await next.receives('session/cancel')
    const calls = next.received.slice(1 + openRequests().length)
    expect(calls.map(({ method }) => method)).toEqual(['session/prompt', 'session/cancel'])
  })
})
