/* The guide's advice for an agent that responds, but never ends a canceled turn. */

import { beforeEach, describe, expect, test } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS, type Setup } from '../support/deployment.ts'
import { textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { deploy, openWith, passSeconds } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'

beforeEach(() => void fakeClock())

const CHAT = { sessionId: 's0' }

async function stuck(setup: Setup) {
  const agents = new StoringAgents(setup.version)
  const { site } = deploy(setup, { connectAgent: agents.connect, sessionGraceMs: 5000 })
  const page = await site.create()
  const prompted = page.request('session/prompt', { ...CHAT, prompt: [textBlock('hang')] })
  page.send({ method: 'session/cancel', params: CHAT })
  await passSeconds(12)
  return { site, agents, page, prompted }
}

async function stateAfterLoad(page: Page) {
  const from = page.received.length
  await openWith(page, CHAT)
  await flush()
  return page.received
    .slice(from)
    .flatMap(({ params }) => (params?.update ?? params)?.state ?? [])
    .at(-1)
}

async function stateAfterReopening(page: Page) {
  await page.request('session/close', CHAT)
  return stateAfterLoad(page)
}

describe.each(SETUPS)('a stuck turn in version $version over $transport', (setup) => {
  test('ends with a close and a new load, which settles its prompt and no later one', async () => {
    const { agents, page, prompted } = await stuck(setup)
    expect(await stateAfterLoad(page)).toBe('running')
    expect(await stateAfterReopening(page)).toBe('idle')
    const next = page.request('session/prompt', { ...CHAT, prompt: [textBlock('next')] })
    await passSeconds(4)
    expect(await prompted).toMatchObject(
      setup.version === 1 ? { error: { data: { code: 'gone' } } } : { result: {} },
    )
    agents.turns.get('s0')?.()
    expect(await next).toHaveProperty('result')
  })

  test('outlasts a close for as long as the page before a reload counts', async () => {
    const { site, page } = await stuck(setup)
    const reloaded = await site.reload(page)
    expect(await stateAfterReopening(reloaded)).toBe('running')
    await passSeconds(6)
    expect(await stateAfterReopening(reloaded)).toBe('idle')
  })

  test('ends only with the process while another client has it open', async () => {
    const { site, agents, page } = await stuck(setup)
    await openWith(await site.connect(), CHAT)
    expect(await stateAfterReopening(page)).toBe('running')
    agents.processes[0]?.exit()
    await passSeconds(1)
    expect(await stateAfterLoad(await site.connect())).toBe('idle')
  })
})

test("over WebSocket, a prompt still gets the agent's response just after the close", async () => {
  const { agents, page, prompted } = await stuck({ version: 1, transport: 'WebSocket' })
  await page.request('session/close', CHAT)
  agents.turns.get('s0')?.()
  expect(await prompted).toHaveProperty('result')
})

test('over WebSocket, a prompt outlasts a close that leaves the session to another client', async () => {
  const { site, agents, page, prompted } = await stuck({ version: 1, transport: 'WebSocket' })
  await openWith(await site.connect(), CHAT)
  await page.request('session/close', CHAT)
  await passSeconds(4)
  agents.turns.get('s0')?.()
  expect(await prompted).toHaveProperty('result')
})
