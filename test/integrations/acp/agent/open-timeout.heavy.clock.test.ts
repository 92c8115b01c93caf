import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS } from '../support/deployment.ts'
import { SESSION, textBlock } from '../support/model-agent.ts'
import { afterTurn, delayOpening, deploy, isOpen, openWith, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

/** The first prompt, as the agent replays it. */
const LATE_REPLAY = {
  method: 'session/update',
  params: {
    sessionId: SESSION,
    update: { sessionUpdate: 'user_message_chunk', messageId: 'late', content: textBlock('go') },
  },
}

describe.each(SETUPS)('openTimeoutMs in version $version over $transport', (setup) => {
  /** A page that shows `[go]reply`. The agent has ignored its request for the history, and still ignores such requests. */
  async function afterTimeout() {
    const scene = await afterTurn(setup, { openTimeoutMs: 1000 })
    scene.agent.intercept = isOpen
    void openWith(scene.page, { cwd: '/other' })
    await passWithTurns(1000)
    return scene
  }

  test('a request to open a session waits for two timeouts at most', async () => {
    const { site, agent } = deploy(setup, { openTimeoutMs: 1000 })
    agent.intercept = isOpen
    const pages = [await site.connect(), await site.connect(), await site.connect(), await site.connect()]
    for (const page of pages) void page.open()
    await passWithTurns(2000)
    expect(pages.map(({ errors }) => errors)).toMatchObject(
      pages.map(() => [{ data: { code: 'open_timeout' } }]),
    )
    expect([agent.calls('$/cancel_request').length, agent.isRunning]).toEqual([2, true])
  })

  test.each([
    [59, { result: {} }],
    [61, { error: { data: { code: 'open_timeout' } } }],
  ])('defaults to ten minutes: an agent that takes %i0 s', async (steps, expected) => {
    const { site, agent } = deploy(setup)
    agent.intercept = ({ method }) => method === 'session/new'
    const response = (await site.connect()).create()
    for (let step = 0; step < steps; step++) await passWithTurns(10_000)
    agent.handle(agent.calls('session/new')[0])
    expect(await response).toMatchObject(expected)
  })

  test('an agent that is silent after openTimeoutMs is replaced', async () => {
    const { site, agent } = deploy(setup, { openTimeoutMs: 1000, cancelTimeoutMs: 500 })
    const page = await site.connect()
    agent.intercept = () => true
    void page.open()
    await passWithTurns(1500)
    expect(agent.isRunning).toBe(false)
    agent.intercept = () => false
    expect((await site.join()).errors).toEqual([])
  })

  test('opening a session does not time out while the agent waits for the user', async () => {
    const { site, agent } = deploy(setup, { openTimeoutMs: 1000 })
    agent.intercept = isOpen
    const page = await site.connect()
    const response = page.open()
    await flush()
    agent.request('elicitation/create', {})
    await passWithTurns(9999)
    page.respond({ action: 'accept' })
    await passWithTurns(999)
    agent.handle(agent.received.find(isOpen))
    expect(await response).toHaveProperty('result')
  })

  test('an extension request that the agent gives up on does not suspend openTimeoutMs', async () => {
    const { site, agent } = deploy(setup, { openTimeoutMs: 1000 })
    agent.intercept = isOpen
    const page = await site.connect()
    agent.request('craft/drainMidTurnQueue', { sessionId: undefined })
    void page.open()
    await passWithTurns(1000)
    expect(page.errors).toMatchObject([{ data: { code: 'open_timeout' } }])
  })

  test('updates about a session that is being created extend its deadline', async () => {
    const { site, agent } = deploy(setup, { openTimeoutMs: 1000 })
    const page = await site.connect()
    agent.intercept = () => true
    const response = page.create()
    for (let times = 0; times < 3; times++) {
      await passWithTurns(900)
      agent.update({ sessionUpdate: '_progress' })
    }
    agent.handle(agent.calls('session/new')[0])
    expect(await response).toHaveProperty('result')
  })

  test('updates about another session do not extend openTimeoutMs', async () => {
    const { site, agent } = deploy(setup, { openTimeoutMs: 1000 })
    const page = await site.create()
    await page.request('session/close', { sessionId: SESSION })
    agent.intercept = isOpen
    void page.open('other')
    for (let n = 0; n < 20; n++) {
      await passWithTurns(500)
      agent.update({ sessionUpdate: '_log' })
    }
    expect(page.errors).toMatchObject([{ data: { code: 'open_timeout' } }])
  })

  test('an agent that always exceeds openTimeoutMs causes no loop', async () => {
    const { site, agent } = deploy(setup, { openTimeoutMs: 1000 })
    agent.update({ sessionUpdate: '_stored' })
    delayOpening(agent, 1500)
    void (await site.connect()).open()
    await passSeconds(20)
    expect(agent.received.filter(isOpen).length).toBeLessThanOrEqual(2)
  })

  test('a late replay that ends in an error is not left in any view', async () => {
    const { agent, page } = await afterTimeout()
    agent.intercept = () => false
    agent.send(LATE_REPLAY)
    agent.send({ id: agent.received.find(isOpen).id, error: { code: -32800, message: 'Request cancelled' } })
    await flush()
    expect(page.text).toBe('[go]reply')
  })

  test('a late error without a replay keeps the running turn', async () => {
    const { agent, page } = await afterTimeout()
    agent.intercept = () => false
    void page.prompt('again')
    await flush()
    agent.say('working')
    await flush()
    expect(page.text).toBe('[go]reply[again]working')
    agent.send({ id: agent.received.find(isOpen).id, error: { code: -32800, message: 'Request cancelled' } })
    await flush()
    expect([page.text, page.resyncReasons]).toEqual(['[go]reply[again]working', []])
  })

  test('a late replay during a turn is repaired when the turn ends', async () => {
    const { site, agent, page } = await afterTimeout()
    agent.intercept = () => false
    void page.prompt('again')
    await flush()
    agent.send(LATE_REPLAY)
    agent.send({ id: agent.received.find(isOpen).id, result: {} })
    agent.say('done')
    await flush()
    expect(page.resyncReasons).toEqual([])
    agent.finish()
    await passWithTurns(100)
    expect(page.resyncReasons).toEqual(['history_available'])
    expect([page.text, (await site.join()).text]).toEqual(['[go]reply[again]done', '[go]reply[again]done'])
  })

  test('a late replay that is mixed with a turn is repaired despite a second timeout', async () => {
    const { site, agent, page } = await afterTimeout()
    void page.prompt('again')
    await flush()
    agent.send(LATE_REPLAY)
    agent.finish()
    await flush()
    void openWith(page, { cwd: '/other' })
    await passWithTurns(1000)
    agent.intercept = () => false
    for (const { id } of agent.received.filter(isOpen))
      agent.send({ id, error: { code: -32800, message: 'Request cancelled' } })
    await passSeconds(2)
    expect((await site.join()).text).toBe(agent.view.text(SESSION))
  })

  test.each([1500, 2500])('late replays (%i ms) leave no duplicate in a live view', async (ms) => {
    const { agent, page } = await afterTurn(setup, { openTimeoutMs: 1000 })
    delayOpening(agent, ms)
    void openWith(page, { cwd: '/other' })
    for (let n = 0; n < 200; n++) await passWithTurns(100)
    expect(page.text).toBe('[go]reply')
  })

  test('late replays of a stored session leave no duplicate', async () => {
    const { site, agent, page } = await afterTurn(setup, { openTimeoutMs: 1000 })
    page.unload()
    await site.restart()
    delayOpening(agent, 1500)
    const next = await site.connect()
    void next.open()
    for (let n = 0; n < 100; n++) await passWithTurns(100)
    expect([next.text, next.errors]).toMatchObject(['', [{ data: { code: 'open_timeout' } }]])
  })
})
