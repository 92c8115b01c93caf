import { beforeEach, describe, expect, test } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { range } from '../../../support/bus/frames.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS } from '../support/deployment.ts'
import { ModelAgent, SESSION, textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { deploy, passSeconds } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'

beforeEach(() => void fakeClock())

const HOUR = 3_600_000
const STOP = { method: 'session/cancel', params: { sessionId: 's0' } }

const prompt = (page: Page, sessionId: string, text: string) =>
  page.request('session/prompt', { sessionId, prompt: [textBlock(text)] })

const stopReasonsOf = ({ received }: Page) =>
  received.flatMap(({ result, params }) => (result ?? params?.update ?? params)?.stopReason ?? [])

describe.each(SETUPS)('at the agent limit, in version $version over $transport', (setup) => {
  /** Both devices are offline with a permission pending, and the desktop has taken the laptop's place. */
  async function displaced({ isReloaded = false } = {}) {
    const agents = new StoringAgents(setup.version)
    const received: Message[] = []
    agents.intercept = (message, proceed) => received.push(message) && proceed()
    const { site } = deploy(setup, {
      connectAgent: agents.connect,
      sessionGraceMs: HOUR,
      connectionGraceMs: HOUR,
      limits: { maxAgentsPerOwner: 1 },
    })
    async function device(sessionId: string) {
      let page = await site.create({ query: `?${sessionId}`, clientCapabilities: { terminal: true } })
      void prompt(page, sessionId, 'ask')
      await flush()
      agents.ask(sessionId)
      await flush()
      if (isReloaded) page = await site.reload(page)
      page.network.goOffline()
      await flush()
      return page
    }
    const [laptop, desktop] = [await device('s0'), await device('s1')]
    received.length = 0
    return {
      site,
      agents,
      laptop,
      desktop,
      received,
      stopReasons: () => stopReasonsOf(laptop),
      async wake() {
        laptop.network.goOnline()
        await passSeconds(3)
      },
    }
  }

  test.each(['before', 'after'])('a Stop %s the refusal ends its own turn and no other', async (when) => {
    const { agents, laptop, stopReasons, wake } = await displaced()
    if (when === 'before') laptop.send(STOP)
    await flush()
    await wake()
    if (when === 'after') laptop.send(STOP)
    await passSeconds(20)
    expect([stopReasons(), agents.holdersOf('s1')]).toEqual([['cancelled'], ['?s1']])
    void prompt(laptop, 's0', 'next')
    await passSeconds(20)
    expect([agents.stored.get('s0'), stopReasons()]).toEqual([['ask', 'next'], ['cancelled']])
  })

  test.each([STOP, { method: '$/cancel_request', params: { requestId: 'waiting' } }])(
    '$method withdraws a prompt that waits for room',
    async (cancel) => {
      const { agents, laptop, desktop, wake } = await displaced()
      desktop.network.goOnline()
      await wake()
      laptop.send({
        id: 'waiting',
        method: 'session/prompt',
        params: { sessionId: 's0', prompt: [textBlock('withdrawn')] },
      })
      laptop.send(cancel)
      await flush()
      expect(laptop.received.filter(({ id }) => id === 'waiting')).toHaveLength(1)
      desktop.network.goOffline()
      void prompt(laptop, 's0', 'next')
      await passSeconds(20)
      expect(agents.stored.get('s0')).toEqual(['ask', 'next'])
    },
  )

  test('a Stop ends the turn that a reloaded page has joined', async () => {
    const { laptop, stopReasons, wake } = await displaced({ isReloaded: true })
    await wake()
    laptop.send(STOP)
    await flush()
    expect([stopReasons(), laptop.pendingRequests]).toEqual([['cancelled'], []])
  })

  test('notifications keep their place before the prompt that makes room', async () => {
    const { laptop, received, stopReasons, wake } = await displaced()
    await wake()
    for (const n of range(1, 30)) laptop.send({ method: '_editor/changed', params: { n } })
    void prompt(laptop, 's0', 'next')
    await passSeconds(20)
    expect(received.flatMap(({ params }) => params?.n ?? params?.prompt?.[0].text ?? [])).toEqual([
      ...range(1, 30),
      'next',
    ])
    expect(stopReasons()).toEqual([])
  })

  test('writes wait once 1,000 are buffered', async () => {
    const { laptop, stopReasons, wake } = await displaced()
    await wake()
    for (const n of range(1, 1001)) laptop.send({ method: '_editor/changed', params: { n } })
    laptop.send(STOP)
    await passSeconds(3)
    expect(stopReasons()).toEqual([])
  })

  test('a Stop still waits for the agent after any other refusal', async () => {
    const { site, laptop, stopReasons, wake } = await displaced()
    await site.bridge.close()
    await wake()
    laptop.send(STOP)
    await passSeconds(10)
    expect(stopReasons()).toEqual([])
  })
})

describe.each(SETUPS)('at maxConnections, in version $version over $transport', (setup) => {
  const stop = { method: 'session/cancel', params: { sessionId: SESSION } }

  /** The laptop's turn runs on, and an offline editor with a permission pending has the only connection. */
  async function refused() {
    const agent = new ModelAgent(setup.version)
    // Only in version 1 does an agent depend on its client's terminal, and so lose its work with the connection.
    const editorAgents = new StoringAgents(1)
    const { site } = deploy(setup, {
      connectAgent: (context) =>
        (context.request.url.endsWith('?editor') ? editorAgents : agent).connect(context),
      sessionGraceMs: HOUR,
      connectionGraceMs: HOUR,
      limits: { maxConnections: 1, maxAgents: 2 },
    })
    const laptop = await site.create()
    void laptop.prompt('go')
    await flush()
    laptop.network.goOffline()
    await flush()
    const editor = await site.create({
      query: '?editor',
      version: 1,
      offers: 1,
      clientCapabilities: { terminal: true },
    })
    void prompt(editor, 's0', 'ask')
    await flush()
    editorAgents.ask('s0')
    await flush()
    editor.network.goOffline()

    laptop.network.goOnline()
    await passSeconds(3)
    async function makeRoom() {
      editor.network.goOnline()
      await passSeconds(3)
      await editor.close()
      await passSeconds(20)
    }
    return { agent, editorAgents, laptop, makeRoom }
  }

  test('a Stop is not reported while the turn runs on', async () => {
    const { agent, editorAgents, laptop, makeRoom } = await refused()
    laptop.send(stop)
    await passSeconds(25)
    expect([stopReasonsOf(laptop), agent.isWorking]).toEqual([[], true])
    expect(editorAgents.holdersOf('s0')).toEqual(['?editor'])

    await makeRoom()
    expect([stopReasonsOf(laptop).at(-1), agent.isWorking]).toEqual(['cancelled', false])
  })

  test('a program that awaits its Stop and then exits cancels the turn, however late there is room', async () => {
    const { agent, laptop, makeRoom } = await refused()
    laptop.send({ method: '_editor/changed', params: {} })
    void laptop.write(stop).then(() => setTimeout(() => laptop.unload(), 1500))
    await passSeconds(40)
    await makeRoom()
    expect(agent.isWorking).toBe(false)
  })

  // Version 2 reports its background jobs.
  if (setup.version === 1) {
    test('a program that awaits its Stop and then exits reaches a job that a tool may have left', async () => {
      const { agent, laptop, makeRoom } = await refused()
      agent.update({ sessionUpdate: 'tool_call', toolCallId: 'job', title: 'Build', status: 'completed' })
      agent.finish()
      await passSeconds(20)
      void laptop.write(stop).then(() => setTimeout(() => laptop.unload(), 1500))
      await passSeconds(20)
      await makeRoom()
      expect(agent.calls('session/cancel')).toHaveLength(1)
    })
  }

  test('a request passes a waiting Stop once the turn has ended', async () => {
    const { agent, laptop } = await refused()
    let created: Message
    laptop.send(stop)
    void laptop.create().then((response) => (created = response))
    await passSeconds(1)
    agent.finish()
    await passSeconds(35)
    expect(created).toHaveProperty('result')
  })
})
