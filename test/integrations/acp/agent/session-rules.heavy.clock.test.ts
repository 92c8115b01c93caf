import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS, setupsOf } from '../support/deployment.ts'
import { SESSION, textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { afterTurn, deploy, isOpen, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

const callsOf = (page: Page, name: string) => page.received.filter(({ method }) => method === name)

describe.each(SETUPS)('version $version over $transport', (setup) => {
  const openWith = (page: Page, settings: object) =>
    page.request(setup.version === 1 ? 'session/load' : 'session/resume', {
      sessionId: SESSION,
      cwd: '/',
      ...settings,
    })

  test('a page that connects later receives the current authentication status, once', async () => {
    const { site, agent } = deploy(setup)
    const first = await site.connect()
    for (const state of ['unauthenticated', 'authenticated'])
      agent.send({ method: 'auth/status_update', params: { state } })
    agent.send({ method: '_event' })
    await flush()
    const second = await site.connect()
    await flush()
    expect(callsOf(first, 'auth/status_update')).toHaveLength(2)
    expect(second.received.slice(1)).toMatchObject([{ params: { state: 'authenticated' } }])
  })

  test('an extension request that the agent gives up on does not make it idle', async () => {
    const { site, agent } = deploy(setup, { agentGraceMs: 1000 })
    const page = await site.create()
    void page.prompt('go')
    await flush()
    page.unload()
    agent.request('craft/drainMidTurnQueue', {})
    await passWithTurns(100_000)
    expect(agent.isRunning).toBe(true)
  })

  test('updates outside a turn extend the grace period, up to maxUnattendedMs', async () => {
    const { agent, page, diagnostics } = await afterTurn(setup, { agentGraceMs: 1000, maxUnattendedMs: 5000 })
    page.unload()
    const running: boolean[] = []
    for (let times = 0; times < 6; times++) {
      await passWithTurns(900)
      agent.say('more')
      await flush()
      running.push(agent.isRunning)
    }
    expect(running).toEqual([true, true, true, true, true, false])
    expect(diagnostics).toContainEqual(
      expect.objectContaining({ type: 'agent_closed', reason: 'unattended' }),
    )
  })

  test('other settings reach the agent, unless another page is connected', async () => {
    const { site, agent, page } = await afterTurn(setup)
    const mcpServers = [{ name: 'tools', command: '/bin/tools', args: [], env: [] }]
    const next = await site.connect()
    await openWith(next, { mcpServers })
    expect(agent.received.filter(isOpen)).toEqual([])
    page.unload()
    await flush()
    for (let times = 0; times < 2; times++) await openWith(next, { mcpServers })
    expect(agent.received.filter(isOpen)).toMatchObject([{ params: { mcpServers } }])
    expect((await site.join()).text).toBe('[go]reply')
  })

  test('long settings reach the agent only if they have changed', async () => {
    const { agent, page } = await afterTurn(setup)
    for (const end of ['a', 'a', 'b', 'b']) await openWith(page, { systemPrompt: end.padStart(100_000) })
    expect(agent.received.filter(isOpen).map(({ params }) => params.systemPrompt.trim())).toEqual(['a', 'b'])
  })

  test('settings that the agent rejects leave the session as it was', async () => {
    const { site, agent, page } = await afterTurn(setup)
    agent.intercept = (message) => {
      if (isOpen(message)) agent.send({ id: message.id, error: { code: -32602, message: 'Invalid params' } })
      return isOpen(message)
    }
    expect((await openWith(page, { cwd: '/other' })).error.code).toBe(-32602)
    agent.say(' more')
    await flush()
    expect([page.text, (await site.join()).text]).toEqual(['[go]reply more', '[go]reply more'])
  })

  test('a truncated transcript is served if the agent fails to supply the history', async () => {
    const { site, agent } = await afterTurn(setup, { limits: { maxTranscriptBytes: 500 } }, 'x'.repeat(600))
    agent.update({ sessionUpdate: '_last' })
    agent.intercept = (message) => {
      if (isOpen(message)) agent.send({ id: message.id, error: { code: -32603, message: 'Internal error' } })
      return isOpen(message)
    }
    const joined = await site.join()
    await flush()
    expect([joined.errors, joined.resyncReasons]).toEqual([[], ['transcript_truncated']])
    expect(callsOf(joined, 'session/update').map(({ params }) => params.update.sessionUpdate)).toContain(
      '_last',
    )
    expect(agent.received.filter(isOpen)).toHaveLength(2)
  })

  test('a new session has a complete history even if its ID failed to open before', async () => {
    const { site, agent } = deploy(setup)
    agent.intercept = (message) => {
      if (isOpen(message))
        agent.send({ id: message.id, error: { code: -32002, message: 'Resource not found' } })
      return isOpen(message)
    }
    await (await site.connect()).open()
    const pages = [await site.create(), await site.join()]
    expect(pages.flatMap(({ resyncReasons }) => resyncReasons)).toEqual([])
    expect(agent.received.filter(isOpen)).toHaveLength(1)
  })

  test('a cancel does not make the next turn count as frozen', async () => {
    const { site, agent } = deploy(setup)
    const [first, second] = [await site.create(), await site.join()]
    void first.prompt('one')
    await flush()
    agent.intercept = () => true
    second.send({ method: 'session/cancel', params: { sessionId: SESSION } })
    await flush()
    void second.prompt('two')
    await flush()
    agent.finish('cancelled')
    await passWithTurns(60_000)
    expect([agent.calls('session/prompt').length, agent.isRunning]).toEqual([2, true])
  })

  test('cancel, then a prompt of the same page, does not count as frozen', async () => {
    const { site, agent } = deploy(setup)
    const page = await site.create()
    void page.prompt('one')
    await flush()
    agent.intercept = () => true
    page.send({ method: 'session/cancel', params: { sessionId: SESSION } })
    void page.prompt('two')
    await flush()
    agent.finish('cancelled')
    await passWithTurns(60_000)
    expect([agent.calls('session/prompt').length, agent.isRunning]).toEqual([2, true])
  })

  test('the history is available again after a temporary failure of the agent', async () => {
    const { site, agent } = await afterTurn(setup, { limits: { maxTranscriptBytes: 10 } })
    agent.intercept = (message) => {
      if (isOpen(message)) agent.send({ id: message.id, error: { code: -32603, message: 'busy' } })
      return isOpen(message)
    }
    const page = await site.join()
    await passSeconds(5)
    agent.intercept = () => false
    await page.open()
    await flush()
    expect(page.text).toBe('[go]reply')
  })

  test('a page gets the whole of a truncated history however often it opens the session', async () => {
    const { page } = await afterTurn(setup, { limits: { maxTranscriptBytes: 10 } })
    for (let times = 0; times < 5; times++) await page.open()
    expect(page.status).toMatchObject({ text: '[go]reply', resyncReasons: [] })
  })

  test('other settings reach the agent on the third load', async () => {
    const { agent, page } = await afterTurn(setup, { limits: { maxTranscriptBytes: 10 } })
    await page.open()
    await page.open()
    expect(await openWith(page, { cwd: '/other', replayFrom: { type: 'start' } })).toHaveProperty('result')
    expect(agent.received.filter(isOpen).map(({ params }) => params.cwd)).toContain('/other')
  })

  test('a slow replay delays another page by about 1 s', async () => {
    const { site, agent, page } = await afterTurn(setup, {
      ringSize: 64,
      limits: { maxTranscriptBytes: 1000 },
    })
    for (let n = 0; n < 200; n++) agent.update({ sessionUpdate: '_entry', padding: 'x'.repeat(20_000) })
    await flush()
    const slow = await site.connect()
    agent.intercept = isOpen
    void slow.open()
    await flush()
    slow.network.throttle(0)
    agent.intercept = () => false
    agent.handle(agent.received.find(isOpen))
    await flush()
    let hasResponse = false
    void page.request('session/list', {}).then(() => {
      hasResponse = true
    })
    let waited = 0
    for (; waited < 120 && !hasResponse; waited++) {
      if (waited % 2 === 0) slow.network.throttle(1)
      await passWithTurns(1000)
    }
    expect(waited).toBeLessThanOrEqual(3)
  })

  test('a prompt that waited for a restarted bridge does not hide the earlier conversation', async () => {
    const { site, page } = await afterTurn(setup)
    page.network.goOffline()
    await site.restart()
    page.network.goOnline()
    site.agent.intercept = isOpen
    await passWithTurns(1000)
    void page.prompt('again')
    await flush()
    site.agent.intercept = () => false
    site.agent.handle(site.agent.received.find(isOpen))
    await flush()
    expect([page.resyncReasons, page.text]).toEqual([['session_reopened'], '[go]reply[again]'])
  })

  test('a page returns to a live session even if the agent cannot open sessions', async () => {
    const { site, agent } = deploy(setup, { sessionGraceMs: 100, connectionGraceMs: 100 })
    agent.intercept = ({ id, method }) => {
      const result = { protocolVersion: setup.version }
      if (method === 'initialize') agent.send({ id, result })
      return method === 'initialize'
    }
    const page = await site.create()
    page.network.goOffline()
    await passWithTurns(1000)
    agent.say('missed')
    page.network.goOnline()
    await passWithTurns(1000)
    expect([page.stream.sessions, page.text, agent.received.filter(isOpen)]).toEqual([
      [SESSION],
      'missed',
      [],
    ])
  })

  test('the agent replays an oversized history for a slow page without a gap', async () => {
    const { site, agent } = await afterTurn(setup, { ringSize: 16, limits: { maxTranscriptBytes: 1000 } })
    for (let n = 0; n < 60; n++) agent.update({ sessionUpdate: '_entry', padding: 'x'.repeat(10_000) })
    await flush()
    const slow = await site.connect()
    const opened = slow.open()
    for (let step = 0; step < 80; step++) {
      slow.network.throttle(1)
      await passWithTurns(400)
    }
    await opened
    expect([slow.resyncReasons, slow.text]).toEqual([[], '[go]reply'])
  })

  test('a page that is too slow for two replays in a row gets the transcript', async () => {
    const { site, agent } = await afterTurn(setup, { ringSize: 16, limits: { maxTranscriptBytes: 1000 } })
    for (let n = 0; n < 600; n++) agent.update({ sessionUpdate: '_entry', padding: 'x'.repeat(1000) })
    await passSeconds(2)
    const slow = await site.connect()
    // The agent does not wait long for this page, because another one is connected.
    agent.intercept = (message) => {
      if (!isOpen(message)) return false
      setTimeout(() => {
        slow.network.throttle(0)
        agent.handle(message)
      }, 100)
      setTimeout(() => slow.network.throttle(Infinity), 3000)
      return true
    }
    void slow.open()
    await passSeconds(30)
    expect(slow.resyncReasons).toEqual(['ring_evicted', 'ring_evicted', 'transcript_truncated'])
    expect(agent.received.filter(isOpen)).toHaveLength(2)
  })

  test('a failure of the agent is reported with its error', async () => {
    const error = new Error('no such command')
    const readable = new ReadableStream({ start: (controller) => controller.error(error) })
    const { site, diagnostics } = deploy(setup, {
      connectAgent: () => ({ readable, writable: new WritableStream() }),
    })
    void site.connect().catch(() => {})
    await flush()
    expect(diagnostics).toContainEqual(expect.objectContaining({ type: 'agent_error', error }))
  })
})

describe.each(setupsOf(1))('version 1 over $transport', (setup) => {
  test('pages share the running agent whichever higher version they offer', async () => {
    const { site, agent } = await afterTurn(setup)
    const pages = [await site.join({ offers: 2 }), await site.join({ offers: 2 }), await site.join()]
    expect(pages.map(({ text }) => text)).toEqual(['[go]reply', '[go]reply', '[go]reply'])
    // Only the first higher offer needs a process to negotiate with.
    expect(agent.signals.map(({ aborted }) => aborted)).toEqual([false, true])
  })

  test('a page with fs takes an idle session over from a disconnected one, which is told when it returns', async () => {
    const { site, agent, page } = await afterTurn(setup)
    page.network.goOffline()
    await flush()
    const editor = await site.join({ clientCapabilities: { fs: { readTextFile: true } } })
    expect([editor.text, agent.signals.length]).toEqual(['[go]reply', 2])
    page.network.goOnline()
    await passWithTurns(500)
    expect(page.resyncReasons).toEqual(['session_moved'])
    expect((await page.prompt('again')).error.data.code).toBe('session_in_use')
    expect(agent.calls('session/prompt')).toHaveLength(1)
  })

  test('an agent that responds to one of two canceled prompts and then freezes is replaced', async () => {
    const { agent, page } = await afterTurn(setup, { cancelTimeoutMs: 1000 })
    void page.prompt('running')
    void page.prompt('queued in the agent')
    await flush()
    agent.intercept = () => true
    page.send({ method: 'session/cancel', params: { sessionId: SESSION } })
    await flush()
    agent.send({ id: agent.calls('session/prompt').at(-1).id, result: { stopReason: 'cancelled' } })
    await passSeconds(30)
    expect(agent.isRunning).toBe(false)
  })

  test('the mode from before the agent loads a session again is not sent', async () => {
    const { page } = await afterTurn(setup)
    await page.request('session/set_mode', { sessionId: SESSION, modeId: 'code' })
    const { result } = await page.request('session/load', { sessionId: SESSION, cwd: '/other' })
    expect(result.modes.currentModeId).toBe('ask')
    expect(page.received.filter(({ params }) => params?.update?.currentModeId)).toEqual([])
  })

  test('a user message that is not an echo reaches every page', async () => {
    const { site, agent } = deploy(setup, { echo: 'whole' })
    const [first, second] = [await site.create(), await site.join()]
    void first.prompt('go')
    await flush()
    agent.update({ sessionUpdate: 'user_message_chunk', content: textBlock('go') })
    await flush()
    expect([first.text, second.text, (await site.join()).text]).toEqual([first.text, first.text, first.text])
    expect(first.text.match(/go/g)).toHaveLength(2)
  })
})

describe.each(setupsOf(2))('version 2 over $transport', (setup) => {
  test('a retried prompt that starts no work leaves the agent idle', async () => {
    const { agent, page } = await afterTurn(setup, { agentGraceMs: 1000 })
    agent.intercept = () => true
    const response = page.prompt('go')
    await flush()
    agent.send({ id: agent.received.at(-1).id, result: { messageId: 'u1' } })
    await response
    page.unload()
    await passWithTurns(1000)
    expect(agent.isRunning).toBe(false)
  })

  test('a background subagent is idle while it waits for a permission', async () => {
    const { agent, page } = await afterTurn(setup, { agentGraceMs: 1000 })
    agent.update({ sessionUpdate: 'subagent_update', sessionId: 'child' })
    agent.setState('idle', { background: [{ type: 'subagent', sessionId: 'child' }] })
    page.unload()
    await passWithTurns(5000)
    expect(agent.isRunning).toBe(true)
    agent.request('session/request_permission', { sessionId: 'child', title: 'Run it?', options: [] })
    await passWithTurns(1000)
    expect(agent.isRunning).toBe(false)
  })

  test('a replayed subagent is not reported as running, and its replay stays with the requester', async () => {
    const { site, agent, page } = await afterTurn(setup, { limits: { maxTranscriptBytes: 10 } })
    agent.intercept = isOpen
    const joined = await site.connect()
    const opened = joined.open()
    await flush()
    const seen = page.received.length
    for (const [sessionId, update] of [
      [SESSION, { sessionUpdate: 'subagent_update', sessionId: 'child', state: { state: 'running' } }],
      [SESSION, { sessionUpdate: 'replay_complete' }],
      ['child', { sessionUpdate: '_entry' }],
      ['child', { sessionUpdate: 'replay_complete' }],
    ]) {
      agent.send({ method: 'session/update', params: { sessionId, update } })
    }
    agent.send({ id: agent.received.find(isOpen).id, result: {} })
    await opened
    const subagents = joined.received.flatMap(({ params }) =>
      params?.update?.sessionId ? params.update : [],
    )
    expect(subagents.map(({ state }) => state)).toEqual([{ state: 'running' }, undefined])
    expect(page.received.slice(seen).filter(({ params }) => params.sessionId === 'child')).toEqual([])
  })
})

describe.each(setupsOf(2))('a truncated history in version 2 over $transport', (setup) => {
  test('history_available follows a prompt that starts no work', async () => {
    const { site, agent, page } = await afterTurn(setup, { limits: { maxTranscriptBytes: 10 } })
    agent.intercept = ({ method }) => method === 'session/prompt'
    void page.prompt('go')
    await flush()
    agent.send({ id: agent.received.at(-1).id, result: { messageId: 'u1' } })
    await flush()
    const joined = await site.join()
    await passSeconds(30)
    expect([joined.resyncReasons, joined.text]).toEqual([
      ['transcript_truncated', 'history_available'],
      '[go]reply',
    ])
  })

  test('an update after replay_complete reaches other pages if an old subagent is not replayed', async () => {
    const { site, agent, page } = await afterTurn(setup, { limits: { maxTranscriptBytes: 10 } })
    agent.update({ sessionUpdate: 'subagent_update', sessionId: 'child' })
    await flush()
    agent.intercept = isOpen
    const joined = await site.connect()
    const opened = joined.open()
    await flush()
    agent.send({
      method: 'session/update',
      params: { sessionId: SESSION, update: { sessionUpdate: 'replay_complete' } },
    })
    agent.update({ sessionUpdate: 'agent_message_chunk', messageId: 'live', content: textBlock(' live') })
    agent.send({ id: agent.received.find(isOpen).id, result: {} })
    await opened
    await flush()
    expect([page.text, page.resyncReasons]).toEqual([expect.stringContaining(' live'), []])
  })
})
