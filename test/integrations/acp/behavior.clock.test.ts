import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import type { Message } from '../../support/acp/agent.ts'
import { passWithTurns } from '../../support/clock.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import {
  Deployment,
  type DeploymentOptions,
  flush,
  SETUPS,
  type Setup,
  setupsOf,
  TRANSPORTS,
} from './support/deployment.ts'
import { SESSION, textBlock } from './support/model-agent.ts'
import type { Page } from './support/page.ts'
import { invalidMessages } from './support/schema.ts'

const RECONNECT_MS = 500
const GRACE = { sessionGraceMs: 1000, connectionGraceMs: 1000, agentGraceMs: 10_000 }
const SMALL_TRANSCRIPT = { limits: { maxTranscriptBytes: 2000 } }
const DOWNGRADED = TRANSPORTS.map((transport): Setup => ({ transport, version: 1, offers: 2 }))

beforeEach(() => void fakeClock())

/** A page with a new session. Everything that pages receive during the test must match the schema. */
async function start(setup: Setup, options?: DeploymentOptions, clientCapabilities = {}) {
  const site = new Deployment(setup, options)
  onTestFinished(async () => {
    await site.close()
    expect(site.pages.flatMap(invalidMessages)).toEqual([])
  })
  return { site, agent: site.agent, page: await site.create({ clientCapabilities }) }
}

/** Like `start`, in a turn that shows `[go]one `. */
async function startTurn(...args: Parameters<typeof start>) {
  const started = await start(...args)
  const response = started.page.prompt('go')
  await flush()
  started.agent.say('one ')
  await flush()
  return { ...started, response }
}

/** The messages that `action` causes a page to receive, by kind. */
async function receivedDuring(page: Page, action: () => Promise<unknown>): Promise<string[]> {
  const before = page.received.length
  await action()
  await flush()
  return page.received.slice(before).map(({ method = 'response', params }) => {
    if (method !== 'session/update') return method
    return `${params.sessionId === SESSION ? '' : `${params.sessionId} `}${params.update.sessionUpdate}`
  })
}

const selected = (optionId: string) => ({ result: { outcome: { outcome: 'selected', optionId } } })
const isOpen = ({ method }: Message) => method === 'session/load' || method === 'session/resume'
const toolCall = ({ version }: Setup, toolCallId: string, fields: object = {}) => ({
  sessionUpdate: version === 1 ? 'tool_call' : 'tool_call_update',
  toolCallId,
  title: 'Run',
  ...fields,
})

describe.each([...SETUPS, ...DOWNGRADED].map((setup) => ({ offers: setup.version, ...setup })))(
  'version $version over $transport, offered as $offers',
  (setup) => {
    test('a page that disconnects mid-turn receives the rest once', async () => {
      const { agent, page, response } = await startTurn(setup)
      page.network.throttle(0)
      agent.say('two ')
      await flush()
      page.network.goOffline()
      agent.say('three')
      agent.finish()
      await passWithTurns(RECONNECT_MS)
      expect(page.text).toBe('[go]one ')

      page.network.throttle(Infinity)
      page.network.goOnline()
      await passWithTurns(RECONNECT_MS)
      expect(page.status).toMatchObject({ text: '[go]one two three', isWorking: false, resyncReasons: [] })
      expect(await response).toHaveProperty('result')
      expect(agent.calls('session/prompt')).toHaveLength(1)
    })

    test('a reload of an idle session shows the conversation, from the same agent', async () => {
      const { site, agent, page } = await startTurn(setup)
      agent.finish()
      await flush()
      const reloaded = await site.reload(page)
      expect(reloaded.status).toMatchObject({ text: '[go]one ', isWorking: false })

      void reloaded.prompt('more')
      await flush()
      agent.say('two')
      await flush()
      expect(reloaded.text).toBe('[go]one [more]two')
      expect(agent.signals).toHaveLength(1)
      expect(agent.received.filter(isOpen)).toEqual([])
    })

    test('a reload mid-turn shows the text so far, the rest, and the end of the turn', async () => {
      const { site, agent, page } = await startTurn(setup)
      const reloaded = await site.reload(page)
      expect(reloaded.status).toMatchObject({ text: '[go]one ', isWorking: true })

      agent.say('two')
      agent.finish()
      await flush()
      expect(reloaded.status).toMatchObject({ text: '[go]one two', isWorking: false })
      expect(agent.signals).toHaveLength(1)
    })

    test('a permission request survives reloads', async () => {
      const { site, agent, page } = await startTurn(setup, GRACE)
      const id = agent.requestPermission()
      await flush()
      const reloaded = await site.reload(await site.reload(page))
      await passWithTurns(3000)
      expect(reloaded.pendingRequests).toMatchObject([{ params: page.pendingRequests[0].params }])
      expect(agent.responsesTo(id)).toEqual([])

      reloaded.select('yes')
      await flush()
      expect(agent.responsesTo(id)).toMatchObject([selected('yes')])
      expect((await site.reload(reloaded)).pendingRequests).toEqual([])
    })

    test('a second tab shares the session, and its replay does not reach the first', async () => {
      const { site, agent, page } = await startTurn(setup)
      const before = page.received.length
      const other = TRANSPORTS.find((transport) => transport !== setup.transport)
      const tab = await site.join({ transport: other ?? setup.transport, offers: setup.version })
      expect(page.received.slice(before)).toEqual([])

      agent.finish()
      await flush()
      void tab.prompt('more')
      await flush()
      agent.say('two')
      await flush()
      for (const one of [page, tab])
        expect(one.status).toMatchObject({ text: '[go]one [more]two', isWorking: true })
      expect(agent.signals).toHaveLength(1)
    })

    test('a bridge restart reopens the session in a new agent', async () => {
      const { site, agent, page } = await startTurn(setup)
      agent.finish()
      await flush()
      await site.restart()
      await passWithTurns(2000)
      expect(page.status).toMatchObject({ text: '[go]one ', resyncReasons: ['session_reopened'], errors: [] })

      void page.prompt('more')
      await flush()
      agent.say('two')
      await flush()
      expect(page.text).toBe('[go]one [more]two')
      expect((await site.reload(page)).text).toBe('[go]one [more]two')
      expect(agent.signals.map(({ aborted }) => aborted)).toEqual([true, false])
    })
  },
)

describe.each(SETUPS)('version $version over $transport', (setup) => {
  describe('clients', () => {
    test('the first permission response wins, and the other tab dismisses the request', async () => {
      const { site, agent, page } = await startTurn(setup)
      const [slow, silent] = [await site.join(), await site.join()]
      const id = agent.requestPermission()
      await flush()
      slow.network.throttle(0)
      page.select('no')
      await flush()
      slow.select('yes')
      slow.network.throttle(Infinity)
      await flush()
      expect(agent.responsesTo(id)).toMatchObject([selected('no')])
      expect(silent.received.filter(({ method }) => method === 'session/request_permission')).toHaveLength(1)
      expect(silent.pendingRequests).toEqual([])
    })

    test('a permission request that was resolved during a gap is dismissed', async () => {
      const { site, agent, page } = await startTurn(setup, { ringSize: 4 })
      const tab = await site.join()
      agent.requestPermission()
      await flush()
      tab.network.goOffline()
      page.select('yes')
      await flush()
      for (let n = 0; n < 6; n++) agent.say('x')
      await flush()
      tab.network.goOnline()
      await passWithTurns(2000)
      expect(tab.status).toMatchObject({
        text: page.text,
        resyncReasons: ['ring_evicted'],
        pendingRequests: [],
      })
    })

    test.each(['unload', 'close'] as const)('a page that leaves by %s cancels nothing', async (leave) => {
      const { site, agent, page } = await startTurn(setup, GRACE)
      await page[leave]()
      await passWithTurns(5000)
      agent.say('two')
      agent.finish()
      await flush()
      expect(agent.received.map(({ method }) => method)).toEqual([
        'initialize',
        'session/new',
        'session/prompt',
      ])
      expect((await site.join()).status).toMatchObject({ text: '[go]one two', isWorking: false })
    })

    test('a page that returns after the grace period catches up on a running turn', async () => {
      const { agent, page, response } = await startTurn(setup, GRACE)
      page.network.goOffline()
      await passWithTurns(5000)
      agent.say('two ')
      page.network.goOnline()
      await passWithTurns(2000)
      expect(page.status).toMatchObject({ text: '[go]one two ', isWorking: true, errors: [] })

      agent.finish()
      await flush()
      expect(page.isWorking).toBe(false)
      expect(await response).toHaveProperty('result')
    })

    test('a reloaded page can cancel the turn', async () => {
      const { site, agent, page } = await startTurn(setup)
      const reloaded = await site.reload(page)
      reloaded.send({ method: 'session/cancel', params: { sessionId: SESSION } })
      await passWithTurns(20_000)
      expect(agent.calls('session/cancel')).toHaveLength(1)
      expect(reloaded.isWorking).toBe(false)
      expect(agent.isRunning).toBe(true)
    })

    test('a prompt during work is forwarded at once in version 2, and after the turn in version 1', async () => {
      const { site, agent, page } = await startTurn(setup)
      const reloaded = await site.reload(page)
      const response = reloaded.prompt('more')
      await flush()
      expect(agent.calls('session/prompt')).toHaveLength(setup.version === 2 ? 2 : 1)

      agent.finish()
      await flush()
      agent.say('two')
      agent.finish()
      expect(await response).toHaveProperty('result')
      expect((await site.join()).text).toBe('[go]one [more]two')
    })

    test('work that the agent begins reaches every page, and does not block a prompt', async () => {
      const { site, agent, page } = await start(setup)
      agent.setState('running')
      agent.say('unprompted')
      await flush()
      const tab = await site.join()
      expect(tab.isWorking).toBe(setup.version === 2)

      void tab.prompt('stop')
      await flush()
      expect(agent.calls('session/prompt')).toHaveLength(1)
      expect([page.text, tab.text]).toEqual(Array(2).fill('unprompted[stop]'))
    })

    test('a reload after a restart mid-turn shows an idle session that accepts prompts', async () => {
      const { site, agent, page } = await startTurn(setup)
      agent.requestPermission()
      await flush()
      page.unload()
      await site.restart()
      const reloaded = await site.reload(page)
      expect(reloaded.status).toMatchObject({ text: '[go]one ', isWorking: false, pendingRequests: [] })

      void reloaded.prompt('more')
      await flush()
      expect(agent.calls('session/prompt')).toHaveLength(2)
    })
  })

  describe('history', () => {
    test.each(setup.version === 1 ? (['whole', 'pieces'] as const) : (['whole'] as const))(
      'a prompt that the agent echoes (%s) appears once',
      async (echo) => {
        const { site, agent, page } = await start(setup, { echo })
        const tab = await site.join()
        for (const prompter of [page, tab]) {
          void prompter.prompt('again')
          await flush()
          agent.say('ok')
          agent.finish()
          await flush()
        }
        const texts = [page, tab, await site.join()].map(({ text }) => text)
        expect(texts).toEqual(Array(3).fill('[again]ok[again]ok'))
      },
    )

    test('cumulative tool output neither evicts the conversation nor inflates a reload', async () => {
      const { site, agent, page } = await startTurn(setup, { limits: { maxTranscriptBytes: 30_000 } })
      agent.update(toolCall(setup, 'call'))
      for (let lines = 1; lines <= 100; lines++) {
        const content = [{ type: 'content', content: textBlock('x'.repeat(100 * lines)) }]
        agent.update({ sessionUpdate: 'tool_call_update', toolCallId: 'call', content })
      }
      await flush()
      const reloaded = await site.reload(page)
      expect(reloaded.resyncReasons).toEqual([])
      expect(reloaded.view.snapshot()).toEqual(agent.view.snapshot())
      expect(reloaded.network.downloaded).toBeLessThan(15_000)
    })

    test('the size of a reload follows the text, not the number of chunks', async () => {
      const { site, agent, page } = await startTurn(setup)
      for (let n = 0; n < 300; n++) agent.say('x')
      await flush()
      const reloaded = await site.reload(page)
      expect(reloaded.text).toBe(page.text)
      expect(reloaded.network.downloaded).toBeLessThan(4000)
    })

    test('terminal output in _meta survives a reload, also if it repeats', async () => {
      const { site, agent, page } = await startTurn(setup)
      agent.update(toolCall(setup, 'call'))
      for (const data of ['.', '.', 'done']) {
        agent.update({
          sessionUpdate: 'tool_call_update',
          toolCallId: 'call',
          _meta: { terminal_output: { data } },
        })
      }
      await flush()
      expect((await site.reload(page)).view.snapshot()).toEqual(agent.view.snapshot())
    })

    async function overflow(options: DeploymentOptions = {}) {
      const started = await startTurn(setup, { ...SMALL_TRANSCRIPT, ...options })
      for (let n = 0; n < 10; n++)
        started.agent.update(toolCall(setup, `call ${n}`, { rawOutput: 'x'.repeat(500) }))
      await flush()
      return started
    }

    test('the agent supplies an incomplete history, to the joining page only', async () => {
      const { site, agent, page } = await overflow()
      agent.finish()
      await flush()
      for (const joins of [1, 2]) {
        const tab = await site.join()
        expect(agent.received.filter(isOpen)).toHaveLength(joins)
        expect(tab.resyncReasons).toEqual([])
        for (const { view } of [page, tab]) expect(view.snapshot()).toEqual(agent.view.snapshot())
      }
    })

    test('current values and requests that cross the request for the history reach every page', async () => {
      const { site, agent, page } = await overflow()
      agent.finish()
      await flush()
      agent.intercept = (message) => {
        if (!isOpen(message)) return false
        agent.update({ sessionUpdate: 'usage_update', used: 1, size: 10 })
        agent.requestPermission()
        return false
      }
      const tab = await site.join()
      for (const { view, pendingRequests } of [page, tab]) {
        expect(view.session(SESSION).values).toEqual(agent.view.session(SESSION).values)
        expect(pendingRequests).toHaveLength(1)
      }
    })

    test("a page that missed the end of a turn is idle after the agent's replay", async () => {
      const { site, agent } = await overflow(GRACE)
      const tab = await site.join()
      tab.network.goOffline()
      await passWithTurns(3000)
      agent.finish()
      tab.network.goOnline()
      await passWithTurns(2000)
      expect(tab.status).toMatchObject({ text: '[go]one ', isWorking: false })
    })

    test('an incomplete history is reported mid-turn, and completed when the work ends', async () => {
      const { site, agent, page } = await overflow()
      const tab = await site.join()
      await passWithTurns(1000)
      expect(tab.status).toMatchObject({ resyncReasons: ['transcript_truncated'], isWorking: true })
      expect(agent.received.filter(isOpen)).toEqual([])

      agent.say('two')
      agent.finish()
      await passWithTurns(1000)
      expect(tab.resyncReasons).toEqual(['transcript_truncated', 'history_available'])
      expect(page.resyncReasons).toEqual([])
      for (const { view } of [page, tab]) expect(view.snapshot()).toEqual(agent.view.snapshot())
    })
  })

  describe('an agent without clients', () => {
    test('runs for agentGraceMs after the end of its work', async () => {
      const { agent, page } = await startTurn(setup, GRACE)
      page.unload()
      await passWithTurns(100_000)
      agent.finish()
      await passWithTurns(GRACE.agentGraceMs - 100)
      expect(agent.isRunning).toBe(true)
      expect(agent.calls('session/cancel')).toEqual([])
      await passWithTurns(200)
      expect(agent.isRunning).toBe(false)
    })

    test('is idle while it waits for a permission', async () => {
      const { agent, page } = await startTurn(setup, GRACE)
      page.unload()
      await passWithTurns(100_000)
      const id = agent.requestPermission()
      await passWithTurns(GRACE.agentGraceMs - 100)
      expect(agent.isRunning).toBe(true)
      expect(agent.responsesTo(id)).toEqual([])
      await passWithTurns(200)
      expect(agent.isRunning).toBe(false)
    })

    test('is busy again once its permission request has a response', async () => {
      const { agent, page } = await startTurn(setup, GRACE)
      agent.requestPermission()
      await flush()
      page.select('yes')
      await flush()
      agent.setState('running')
      page.unload()
      await passWithTurns(100_000)
      expect(agent.isRunning).toBe(true)
    })

    test('is canceled and closed after maxUnattendedMs, counted from the last client', async () => {
      const { site, agent, page } = await startTurn(setup, { ...GRACE, maxUnattendedMs: 50_000 })
      await page.close()
      await passWithTurns(40_000)
      await (await site.join()).close()
      await passWithTurns(49_000)
      agent.say('still working')
      expect(agent.isRunning).toBe(true)
      expect(agent.calls('session/cancel')).toEqual([])
      await passWithTurns(2000)
      expect(agent.calls('session/cancel')).toHaveLength(1)
      expect(agent.isRunning).toBe(false)
    })

    test('is not limited by maxUnattendedMs while a page is connected', async () => {
      const { agent, page } = await startTurn(setup, { ...GRACE, maxUnattendedMs: 20_000 })
      await passWithTurns(60_000)
      expect([agent.isRunning, page.isWorking]).toEqual([true, true])
    })
  })

  describe('opening a session', () => {
    /** A reloaded page after a restart, so that the agent must open the session. */
    async function afterRestart() {
      const { site, agent, page } = await startTurn(setup, { openTimeoutMs: 5000 })
      agent.finish()
      await flush()
      page.unload()
      await site.restart()
      return { site, agent, page: await site.connect(page.options) }
    }
    const TIMEOUT = { code: -32603, data: { code: 'open_timeout' } }

    test('fails after openTimeoutMs, stays in stream.sessions, and can be retried', async () => {
      const { site, agent, page } = await afterRestart()
      agent.intercept = isOpen
      void page.open()
      await passWithTurns(4900)
      expect(page.errors).toEqual([])
      await passWithTurns(200)
      expect(page.errors).toMatchObject([TIMEOUT])
      expect(agent.calls('$/cancel_request')).toMatchObject([
        { params: { requestId: agent.received.find(isOpen).id } },
      ])
      expect(page.stream.sessions).toEqual([SESSION])

      agent.intercept = () => false
      expect((await site.reload(page)).text).toBe('[go]one ')
    })

    test('does not block a second page behind a request that the agent ignores', async () => {
      const { site, agent, page } = await afterRestart()
      agent.intercept = isOpen
      void page.open()
      await passWithTurns(3000)
      agent.intercept = () => false
      const tab = await site.connect()
      void tab.open()
      await passWithTurns(3000)
      expect(tab.status).toMatchObject({ text: '[go]one ', errors: [] })
    })

    test('does not time out while the agent replays', async () => {
      const { agent, page } = await afterRestart()
      agent.intercept = isOpen
      const response = page.open()
      for (let n = 0; n < 3; n++) {
        await passWithTurns(4000)
        agent.update(toolCall(setup, `call ${n}`))
      }
      agent.handle(agent.received.find(isOpen))
      expect(await response).toHaveProperty('result')
    })

    test('times out for session/new, too', async () => {
      const { agent, page } = await afterRestart()
      agent.intercept = ({ method }) => method === 'session/new'
      const response = page.create()
      await passWithTurns(5100)
      expect(await response).toMatchObject({ error: TIMEOUT })
    })

    test('keeps a session in stream.sessions that another agent is using', async () => {
      const { site, agent, page } = await startTurn(setup, { ...GRACE, authorize: () => true })
      agent.finish()
      await flush()
      await page.close()
      await flush()
      const stranger = await site.join()
      const returning = await site.connect(page.options)
      expect(await returning.open()).toMatchObject({
        error: { code: -32603, data: { code: 'session_in_use' } },
      })
      expect(returning.stream.sessions).toEqual([SESSION])

      await stranger.close()
      await passWithTurns(3000)
      expect((await site.reload(returning)).text).toBe('[go]one ')
    })

    test('removes a session from stream.sessions that does not exist', async () => {
      const { agent, page } = await afterRestart()
      agent.intercept = ({ id }) => {
        agent.send({ id, error: { code: -32002, message: 'Resource not found' } })
        return true
      }
      expect(await page.open()).toMatchObject({ error: { code: -32002 } })
      expect(page.stream.sessions).toEqual([])
    })
  })
})

describe.each(setupsOf(1))('a version 1 page with fs, over $transport', (setup) => {
  const FS = { fs: { readTextFile: true, writeTextFile: true } }

  test.each(['idle', 'mid-turn'])('reloads %s, and then receives the fs requests', async (when) => {
    const { site, agent, page } = await startTurn(setup, {}, FS)
    if (when === 'idle') agent.finish()
    await flush()
    const reloaded = await site.reload(page)
    expect(reloaded.text).toBe('[go]one ')
    if (when === 'idle') void reloaded.prompt('read')
    await flush()

    const id = agent.request('fs/read_text_file', { path: '/a' })
    await flush()
    expect(reloaded.pendingRequests).toMatchObject([{ method: 'fs/read_text_file' }])
    reloaded.respond({ content: 'text' })
    await flush()
    expect(agent.responsesTo(id)).toMatchObject([{ result: { content: 'text' } }])
    expect(agent.signals).toHaveLength(1)
  })

  test('does not leave the agent waiting for an fs request to the previous page', async () => {
    const { site, agent, page } = await startTurn(setup, GRACE, FS)
    const id = agent.request('fs/read_text_file', { path: '/a' })
    await flush()
    const reloaded = await site.reload(page)
    await passWithTurns(3000)
    if (reloaded.pendingRequests.length > 0) reloaded.respond({ content: 'text' })
    await flush()
    expect(agent.responsesTo(id)).toHaveLength(1)
  })

  test('and its duplicated tab do not both receive a write', async () => {
    const { site, agent, page } = await startTurn(setup, {}, FS)
    const duplicate = await site.join({ ...page.options, storage: new Map(page.options.storage) })
    agent.request('fs/write_text_file', { path: '/a', content: 'text' })
    await flush()
    expect([...page.pendingRequests, ...duplicate.pendingRequests]).toHaveLength(1)
  })
})

describe.each(setupsOf(2))('version 2 over $transport', (setup) => {
  const configOptions = [{ type: 'boolean', configId: 'fast', name: 'Fast', currentValue: true }]
  const availableCommands = [{ type: 'command', name: 'plan', description: 'Makes a plan' }]
  const resume = (page: Page, fields: object = {}) =>
    page.request('session/resume', { sessionId: SESSION, cwd: '/', ...fields })

  /** A new page, and a session that has a history, current values and a pending request. */
  async function busySession() {
    const { site, agent } = await startTurn(setup)
    agent.say('two')
    agent.update({ sessionUpdate: 'notice', severity: 'info', title: 'Live only' })
    agent.update({ sessionUpdate: 'token_usage', usage: { totalTokens: 3, inputTokens: 2, outputTokens: 1 } })
    agent.update({ sessionUpdate: 'usage_update', used: 1, size: 10 })
    agent.update({ sessionUpdate: 'session_info_update', title: 'Title' })
    agent.update({ sessionUpdate: 'config_option_update', configOptions })
    agent.update({ sessionUpdate: 'available_commands_update', availableCommands })
    agent.requestPermission()
    await flush()
    return { agent, page: await site.connect() }
  }

  /** Current values have no order among themselves, and the response repeats these two lists. */
  const currentValues = (kinds: string[]) =>
    kinds.filter((kind) => !/^(config_option|available_commands)_/.test(kind)).sort()
  const CURRENT = ['session_info_update', 'state_update', 'usage_update']

  test('a resume sends history, replay_complete, current values, pending requests and the response', async () => {
    const { agent, page } = await busySession()
    const kinds = await receivedDuring(page, () => page.open())
    const end = kinds.indexOf('replay_complete')
    expect(kinds.slice(0, end).join()).toMatch(
      /^_resumable_bus\/history,user_message(,user_message_chunk)?,agent_message(,agent_message_chunk)?$/,
    )
    expect(currentValues(kinds.slice(end + 1, -2))).toEqual(CURRENT)
    expect(kinds.slice(-2)).toEqual(['session/request_permission', 'response'])
    expect(page.received.at(-1).result).toEqual({ configOptions, availableCommands })
    expect(page.view.snapshot()).toEqual(agent.view.snapshot())
  })

  test.each([{}, { replayFrom: null }])('a resume with %j sends no history and no marker', async (fields) => {
    const { page } = await busySession()
    const kinds = await receivedDuring(page, () => resume(page, fields))
    expect(currentValues(kinds.slice(0, -2))).toEqual(CURRENT)
    expect(kinds.slice(-2)).toEqual(['session/request_permission', 'response'])
    expect(page.received.at(-1).result).toEqual({ configOptions, availableCommands })
  })

  test('a resume of an empty session sends replay_complete and the idle state', async () => {
    const { site } = await start(setup)
    const page = await site.connect()
    const kinds = await receivedDuring(page, () => page.open())
    expect(kinds).toEqual(['_resumable_bus/history', 'replay_complete', 'state_update', 'response'])
    expect(page.received.at(-2).params.update.state).toBe('idle')
  })

  test.each([
    ['the bridge', {}],
    ['the agent', { limits: { maxTranscriptBytes: 1 } }],
  ])('each session of a replay by %s gets one replay_complete, before its state', async (_, options) => {
    const { site, agent } = await startTurn(setup, options)
    agent.update({ sessionUpdate: 'subagent_update', sessionId: 'child' })
    agent.update({ sessionUpdate: 'agent_message', messageId: 'c', content: [textBlock('hi')] }, 'child')
    agent.update({ sessionUpdate: 'state_update', state: 'idle', stopReason: 'end_turn' }, 'child')
    agent.finish()
    await flush()
    const page = await site.connect()
    const kinds = await receivedDuring(page, () => page.open())
    expect(kinds.filter((kind) => /^(_res|replay|state|response)/.test(kind))).toEqual([
      '_resumable_bus/history',
      'replay_complete',
      'state_update',
      'response',
    ])
    expect(kinds.filter((kind) => kind.startsWith('child'))).toEqual([
      'child agent_message',
      'child replay_complete',
      'child state_update',
    ])
    expect(kinds.at(-1)).toBe('response')
  })

  test('a replay is idempotent for a client that ignores _resumable_bus/history', async () => {
    const { agent, page } = await startTurn(setup)
    const content = { type: 'content', content: textBlock('out') }
    agent.update({ sessionUpdate: 'tool_call_content_chunk', toolCallId: 'call', content })
    agent.update({ sessionUpdate: 'terminal_output_chunk', terminalId: 'shell', data: btoa('a') })
    agent.update({ sessionUpdate: 'compaction_summary_chunk', compactionId: 'c', content: textBlock('sum') })
    agent.update({
      sessionUpdate: 'agent_thought_chunk',
      messageId: 't',
      content: textBlock('hm'),
      _meta: { a: 1 },
    })
    await flush()
    page.view.clear = () => {}
    await page.open()
    expect(page.view.snapshot()).toEqual(agent.view.snapshot())
  })

  test('a resume without replayFrom describes the background work', async () => {
    const { site, agent } = await startTurn(setup)
    agent.update({ sessionUpdate: 'terminal_update', terminalId: 'shell', command: 'serve' })
    agent.update(toolCall(setup, 'foreground'))
    agent.finish('end_turn', { background: [{ type: 'terminal', terminalId: 'shell' }] })
    await flush()
    const page = await site.connect()
    const kinds = await receivedDuring(page, () => resume(page))
    expect(kinds).toEqual(['terminal_update', 'state_update', 'response'])
    expect(page.view.session(SESSION).timeline).toMatchObject([{ id: 'shell', command: 'serve' }])
  })

  test.each([{ type: '_future' }, { type: 'cursor', cursorId: 'c' }, {}, 'start'])(
    'the cursor %j gets -32602, and leaves the session usable',
    async (replayFrom) => {
      const { site, agent, page } = await startTurn(setup)
      const tab = await site.connect()
      for (const one of [page, tab]) {
        expect(await receivedDuring(one, () => resume(one, { replayFrom }))).toEqual(['response'])
        expect(one.received.at(-1).error.code).toBe(-32602)
      }
      agent.say('two')
      await tab.open()
      await flush()
      expect([page.text, tab.text]).toEqual(Array(2).fill('[go]one two'))
      expect(page.stream.sessions).toEqual([SESSION])
    },
  )

  test('the bridge adds neither a user message nor _resumable_bus/turn', async () => {
    const { site, agent, page } = await start(setup)
    const tab = await site.join()
    const kinds = await receivedDuring(tab, async () => {
      await page.prompt('go')
      agent.finish()
    })
    expect(kinds).toEqual(['user_message', 'state_update', 'state_update'])
  })

  test('a prompt that the agent holds resolves after idle, and across an expired connection', async () => {
    const { agent, page } = await startTurn(setup, GRACE)
    agent.intercept = ({ method }) => method === 'session/prompt'
    let response: Message
    void page.prompt('held').then((received) => {
      response = received
    })
    await flush()
    page.network.goOffline()
    agent.finish()
    await passWithTurns(30_000)
    page.network.goOnline()
    await passWithTurns(2000)
    agent.handle(agent.calls('session/prompt')[1])
    await flush()
    expect(response).toHaveProperty('result.messageId')
    expect(page.text).toBe('[go]one [held]')
    expect(agent.signals).toHaveLength(1)
  })

  test('an idle agent with background work is busy', async () => {
    const { agent, page } = await startTurn(setup, GRACE)
    agent.update({ sessionUpdate: 'terminal_update', terminalId: 'shell' })
    agent.finish('end_turn', { background: [{ type: 'terminal', terminalId: 'shell' }] })
    page.unload()
    await passWithTurns(100_000)
    agent.update({ sessionUpdate: 'terminal_update', terminalId: 'shell', exitStatus: {} })
    agent.setState('idle', { background: [] })
    await passWithTurns(GRACE.agentGraceMs - 100)
    expect(agent.isRunning).toBe(true)
    await passWithTurns(200)
    expect(agent.isRunning).toBe(false)
  })

  test.each(['running', 'unknown', '_custom'])(
    'the state %s stops a grace period that has begun',
    async (state) => {
      const { agent, page } = await start(setup, GRACE)
      page.unload()
      await passWithTurns(8000)
      agent.setState(state)
      await passWithTurns(100_000)
      expect(agent.isRunning).toBe(true)
    },
  )

  test('repeated idle states do not extend the grace period', async () => {
    const { agent, page } = await start(setup, GRACE)
    await page.close()
    for (let n = 0; n < 4; n++) {
      agent.setState('idle')
      await passWithTurns(3000)
    }
    expect(agent.isRunning).toBe(false)
  })
})
