import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { type Message, permission } from '../../../support/acp/agent.ts'
import { prompt } from '../../../support/acp/client.ts'
import { SocketEnd } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush } from '../support/deployment.ts'
import { deployVersion, TRANSPORTS_AND_VERSIONS } from './versioned-deployment.ts'

const STOP = { method: 'session/cancel', params: { sessionId: 's' } }
const OPTIONS = [
  { optionId: 'yes', name: 'Allow', kind: 'allow_once' },
  { optionId: 'never', name: 'Never', kind: 'reject_always' },
]
const choice = (optionId: string) => ({ id: 'ask', result: { outcome: { outcome: 'selected', optionId } } })

const CASES = TRANSPORTS_AND_VERSIONS.flatMap((setup) =>
  ['resumed', 'forgotten'].map((fate) => ({ ...setup, fate })),
)

/** A slow link: what a WebSocket sends after a permission request arrives only when the result is called. */
function delayAfterPermission(): () => void {
  const { send } = SocketEnd.prototype
  const delayed: (() => void)[] = []
  let slow: SocketEnd | undefined
  const spy = vi.spyOn(SocketEnd.prototype, 'send').mockImplementation(function (this: SocketEnd, data) {
    if (this === slow) delayed.push(() => send.call(this, data))
    else send.call(this, data)
    if (data.includes('session/request_permission')) slow = this
  })
  onTestFinished(() => spy.mockRestore())
  return () => {
    spy.mockRestore()
    for (const deliver of delayed) deliver()
  }
}

describe.each(CASES)('over $transport in version $version, $fate', ({ connect, version, fate }) => {
  async function duringTurn({ isReported = true } = {}) {
    const clock = fakeClock()
    const graceMs = fate === 'resumed' ? 60_000 : 50
    const deployment = deployVersion(connect, version, {
      sessionGraceMs: graceMs,
      connectionGraceMs: graceMs,
    })
    const user = await deployment.page()
    await user.create()
    const agent = deployment.agent()
    const lastPrompt = () => agent.of('session/prompt').at(-1)

    async function pass(ms: number): Promise<void> {
      for (const step of [0, 10, ms]) await clock.pass(step).then(flush)
    }
    async function startTurn(page: typeof user, id: string, reports = true): Promise<void> {
      await page.send(prompt('s', id))
      await flush()
      if (version === 2) agent.respond(lastPrompt())
      if (version === 2 && reports) deployment.update({ sessionUpdate: 'state_update', state: 'running' })
      await pass(10)
    }
    await startTurn(user, 'first', isReported)
    return {
      ...deployment,
      user,
      agent,
      pass,
      startTurn,
      async endTurn(stopReason: string): Promise<void> {
        if (version === 1) agent.respond(lastPrompt(), { stopReason })
        else deployment.update({ sessionUpdate: 'state_update', state: 'idle', stopReason })
        await pass(10)
      },
      async ask(method = 'session/request_permission', sessionId = 's'): Promise<void> {
        agent.send({ id: 'ask', method, params: { ...permission(sessionId), options: OPTIONS } })
        await flush()
      },
      /** The page writes these messages during an outage, and then `meanwhile` runs. */
      async offline(messages: Message[], meanwhile: () => unknown = () => {}): Promise<void> {
        user.loseMessages()
        await (fate === 'resumed' ? user.briefOutage : user.outage)(clock, async () => {
          for (const message of messages) void user.send(message)
          await flush()
          await meanwhile()
        })
        for (const ms of [100, 2000, 2000]) await pass(ms)
      },
      shown: () => user.received.filter(({ id }) => id === 'ask'),
      agentGot: () =>
        agent.received
          .filter(({ id, method }) => id === 'ask' || method === STOP.method)
          .map(({ method, result }) => method ?? result?.outcome.optionId ?? 'cancelled'),
    }
  }

  it.each(['session/request_permission', 'fs/write_text_file', 'terminal/create'])(
    'a Stop precedes %s, which the user never gets',
    async (method) => {
      const { offline, ask, shown, agentGot } = await duringTurn()
      await offline([STOP], () => ask(method))
      expect(shown()).toEqual([])
      expect(agentGot()).toEqual([STOP.method, 'cancelled'])
    },
  )

  it('a Stop applies to a turn whose start the user has missed', async () => {
    const { offline, ask, update, shown, agentGot } = await duringTurn({ isReported: false })
    await offline([STOP], () => {
      if (version === 2) update({ sessionUpdate: 'state_update', state: 'running' })
      return ask()
    })
    expect([shown(), agentGot()]).toEqual([[], [STOP.method, 'cancelled']])
  })

  it('a Stop applies although it waits behind another write', async () => {
    const { offline, ask, shown, agentGot } = await duringTurn()
    await offline([{ method: '_focus', params: { sessionId: 's' } }, STOP], ask)
    expect([shown(), agentGot()]).toEqual([[], [STOP.method, 'cancelled']])
  })

  it("a Stop applies to the turn's subagents", async () => {
    const { offline, ask, update, shown, agentGot } = await duringTurn()
    update({ sessionUpdate: 'subagent_update', sessionId: 'child' })
    await offline([STOP], () => ask(undefined, 'child'))
    expect([shown(), agentGot()]).toEqual([[], [STOP.method, 'cancelled']])
  })

  it("a Stop applies to another device's turn that the user was watching", async () => {
    const { offline, ask, page, startTurn, endTurn, shown, agentGot } = await duringTurn()
    await endTurn('end_turn')
    const phone = await page()
    await phone.load()
    await startTurn(phone, 'watched')
    await offline([STOP], ask)
    expect([shown(), agentGot()]).toEqual([[], [STOP.method, 'cancelled']])
  })

  it.each([
    ['withdraws an approval that has not left', [choice('yes'), STOP], 'cancelled'],
    ['withdraws an approval that follows it', [STOP, choice('yes')], 'cancelled'],
    ['keeps a refusal', [choice('never'), STOP], 'never'],
  ])('a Stop %s', async (_, messages, outcome) => {
    const { offline, ask, agentGot } = await duringTurn()
    await ask()
    await offline(messages)
    expect(agentGot().sort()).toEqual([outcome, STOP.method])
  })

  it('an outage without a Stop loses no approval', async () => {
    const { offline, ask, agentGot } = await duringTurn()
    await ask()
    await offline([choice('yes')])
    expect(agentGot()).toEqual(['yes'])
  })

  it('a delayed write without a Stop loses no request', async () => {
    const { offline, ask, shown } = await duringTurn()
    await offline([{ method: '_focus', params: { sessionId: 's' } }], ask)
    expect(shown()).toHaveLength(1)
  })

  it('the next turn may ask', async () => {
    const { user, offline, ask, startTurn, endTurn, shown } = await duringTurn()
    await offline([STOP])
    await endTurn('cancelled')
    await startTurn(user, 'next')
    await ask()
    expect(shown()).toHaveLength(1)
  })

  it('an agent may clean up after a Stop that was not delayed', async () => {
    const { user, ask, shown } = await duringTurn()
    await user.send(STOP)
    await ask()
    expect(shown()).toHaveLength(1)
  })

  it('a Stop does not hang a session whose agent asks for a permission while it reopens', async () => {
    const { offline, restart, behavior, server, pass, shown } = await duringTurn()
    behavior.onOpen = (_, agent) => {
      agent.send({ id: 'ask', method: 'session/request_permission', params: permission('s') })
      return true
    }
    await offline([STOP], restart)
    await pass(2000)
    const response = server.agents.at(-1)?.received.find(({ id }) => id === 'ask')
    // In version 1, the turn has ended with its prompt, so the user is asked.
    if (version === 1) expect(shown()).toHaveLength(1)
    else expect(response?.result.outcome.outcome).toBe('cancelled')
  })

  it.each(['during', 'before', 'on a slow link during'])(
    "a Stop %s the outage denies nothing in another device's newer turn",
    async (when) => {
      const { user, offline, ask, page, startTurn, endTurn, pass, update, shown, agentGot } =
        await duringTurn()
      if (when === 'before') {
        await user.send(STOP)
        await flush()
        // Over WebSocket, this acknowledges the Stop.
        update({ sessionUpdate: 'plan', entries: [] })
        await pass(10)
      }
      let endDelay = () => {}
      await offline(when === 'before' ? [] : [STOP], async () => {
        await endTurn('end_turn')
        const phone = await page()
        await phone.load()
        await startTurn(phone, 'newer')
        await ask()
        if (when.includes('slow') && fate === 'forgotten') endDelay = delayAfterPermission()
      })
      endDelay()
      await pass(2000)
      expect(shown()).toHaveLength(1)
      expect(agentGot()).toEqual(when === 'before' ? [STOP.method] : [])
    },
  )
})
