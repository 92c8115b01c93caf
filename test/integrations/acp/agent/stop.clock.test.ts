/* What `session/cancel` does to the agent's pending requests. */

import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, type Setup, setupsOf } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { deploy, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

const PERMISSION = 'session/request_permission'

/** The agent ends its turn only when the test says so. */
async function duringTurn(setup: Setup) {
  const { site, agent } = deploy(setup)
  agent.intercept = ({ method }) => method === 'session/cancel'
  const page = await site.create()
  void page.prompt('go')
  await flush()
  async function stop() {
    await flush()
    page.send({ method: 'session/cancel', params: { sessionId: SESSION } })
    await flush()
  }
  const outcomesOf = (id: string) =>
    agent.responsesTo(id).map(({ result }) => result?.outcome?.outcome ?? 'other')
  return { site, agent, page, stop, outcomesOf }
}

describe.each(setupsOf(1))('in version 1 over $transport, Stop', (setup) => {
  test.each([8, 70])('cancels a request that was missed in an outage of %i s', async (seconds) => {
    const { agent, page, stop, outcomesOf } = await duringTurn(setup)
    page.network.goOffline()
    const id = agent.requestPermission()
    await stop()
    await passSeconds(seconds)
    page.network.goOnline()
    await passSeconds(5)
    expect([outcomesOf(id), page.pendingRequests]).toEqual([['cancelled'], []])
  })

  test('cancels a request on a slow link after 2 s, also if the agent has ended the turn since', async () => {
    const { site, agent, page, stop, outcomesOf } = await duringTurn(setup)
    page.network.throttle(0)
    const id = agent.requestPermission()
    await stop()
    await passWithTurns(1999)
    await stop()
    agent.finish('cancelled')
    await flush()
    expect(outcomesOf(id)).toEqual([])
    await passWithTurns(1)
    page.network.throttle(Infinity)
    const other = await site.join()
    expect([outcomesOf(id), page.pendingRequests, other.pendingRequests]).toEqual([['cancelled'], [], []])
  })

  test('passes on a choice that follows it, and spares a later request with the same ID', async () => {
    const { agent, page, stop, outcomesOf } = await duringTurn(setup)
    const id = agent.requestPermission()
    await stop()
    await stop()
    page.select('no')
    await flush()
    agent.finish('cancelled')
    await flush()
    agent.send({ id, method: PERMISSION, params: { sessionId: SESSION } })
    await passSeconds(5)
    expect([outcomesOf(id), page.pendingRequests.length]).toEqual([['selected'], 1])
  })

  test("spares a subagent's request, and other methods", async () => {
    const { agent, page, stop } = await duringTurn(setup)
    agent.update({ sessionUpdate: 'subagent_update', sessionId: 'child' })
    agent.request(PERMISSION, { sessionId: 'child' })
    agent.request('_question', {})
    await stop()
    await passSeconds(5)
    expect(page.pendingRequests).toHaveLength(2)
  })

  test('spares a request after the end of the turn', async () => {
    const { agent, page, stop } = await duringTurn(setup)
    agent.finish()
    agent.requestPermission()
    await stop()
    await passSeconds(5)
    expect(page.pendingRequests).toHaveLength(1)
  })

  test("spares the request of another page's newer turn", async () => {
    const { site, agent, page, stop } = await duringTurn(setup)
    page.network.goOffline()
    await stop()
    agent.finish()
    await passSeconds(70)
    const other = await site.join()
    void other.prompt('next')
    await flush()
    agent.requestPermission()
    page.network.goOnline()
    await passSeconds(5)
    expect(other.pendingRequests).toHaveLength(1)
  })
})

test.each(setupsOf(2))('in version 2 over $transport, Stop leaves requests to the agent', async (setup) => {
  const { agent, page, stop } = await duringTurn(setup)
  agent.requestPermission()
  await stop()
  await passSeconds(5)
  expect(page.pendingRequests).toHaveLength(1)
})
