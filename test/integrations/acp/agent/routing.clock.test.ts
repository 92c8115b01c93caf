import { describe, expect, it } from 'vitest'
import { scene } from '../../../support/acp/bridge.ts'
import { isChunk, prompt } from '../../../support/acp/client.ts'
import { deploy, isCall } from '../../../support/acp/deployment.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'
import { together } from './shared-agent.ts'

const CANCELLED = { outcome: { outcome: 'cancelled' } }
const CHOSEN = { outcome: { outcome: 'selected', optionId: 'yes' } }

describe.each(TRANSPORTS)('over %s', (_, connect) => {
  it('nested subagents reach the clients of their top-level session, live and in its history', async () => {
    const { page, agent, update } = deploy(connect)
    const [outsider, first] = [await page(), await page('session/new')]
    update('s', 'subagent_update', { sessionId: 'child' })
    update('child', 'subagent_update', { sessionId: 'grandchild' })
    for (const id of ['s', 'child', 'grandchild']) agent().chunk(id, 'hi')
    agent().requestPermission('grandchild', 'q')
    await first.receives(({ id }) => id === 'q')
    const second = await page('session/load')
    expect(first.updates()).toEqual([
      's subagent_update',
      'child subagent_update',
      's hi',
      'child hi',
      'grandchild hi',
    ])
    expect(second.updates()).toEqual(first.updates())
    await second.receives(({ id }) => id === 'q')
    await second.send({ id: 'q', result: 'yes' })
    expect((await agent().receives('q')).result).toBe('yes')
    await first.receives(isCall('$/cancel_request'))
    await first.send({ method: 'session/cancel', params: { sessionId: 'child' } })
    expect((await agent().receives('session/cancel')).params).toEqual({ sessionId: 'child' })
    expect(outsider.updates()).toEqual([])
  })

  it('a truncated history still announces its subagents', async () => {
    const { page, agent, update } = deploy(connect, { limits: { maxTranscriptBytes: 200 } })
    const first = await page('session/new')
    // The agent is not asked for the history during a turn.
    await first.send(prompt('s'))
    await agent().receives('session/prompt')
    update('s', 'subagent_update', { sessionId: 'child' })
    agent().chunk('s', 'x'.repeat(300))
    agent().chunk('child', 'hi')
    await first.receives(isChunk, 3)
    expect((await page('session/load')).updates()).toEqual(['s subagent_update', 'child hi'])
  })

  it('a later page gets no notices, the last suggestions, and current values even without history', async () => {
    const { page, update } = deploy(connect)
    const first = await page('session/new')
    for (const kind of [
      'notice',
      'prompt_suggestions_update',
      'prompt_suggestions_update',
      'usage_update',
      'constructor',
    ])
      update('s', kind)
    await first.receives(isChunk, 5)
    expect((await page('session/load')).updates()).toEqual([
      's constructor',
      's prompt_suggestions_update',
      's usage_update',
    ])
    expect((await page('session/resume')).updates()).toEqual([
      's prompt_suggestions_update',
      's usage_update',
    ])
  })

  it('other pages learn of a new model and title', async () => {
    const { page } = deploy(connect)
    const first = await page('session/new')
    await first.request('session/set_model', { sessionId: 's', modelId: 'large' })
    const second = await page('session/load')
    expect(second.opened.result.models.currentModelId).toBe('large')
    await first.request('session/set_title', { sessionId: 's', title: 'Plans' })
    expect((await second.receives(isChunk)).params.update).toEqual({
      sessionUpdate: 'session_info_update',
      title: 'Plans',
    })
  })

  it('an archived session is closed', async () => {
    const { page, agent } = deploy(connect)
    const first = await page('session/new')
    await first.request('session/archive', { sessionId: 's' })
    expect(first.stream.sessions).toEqual([])
    await page('session/load')
    expect(agent().of('session/load')).toHaveLength(1)
  })

  it('inspecting stored sessions leaves no stream open, and they can be loaded afterwards', async () => {
    const { page, server } = deploy(connect)
    const { request } = await page()
    for (const sessionId of 'aabc')
      expect(await request('session/status', { sessionId })).toHaveProperty('result')
    await until(() => server.bridge.stats().streams === 1)
    expect(await request('session/load', { sessionId: 'a' })).toHaveProperty('result')
  })

  it.each([undefined, 's', 'not open yet'])(
    'an MCP request about session %s goes to the host of its server only',
    async (sessionId) => {
      const { page, agent } = deploy(connect)
      const other = await page('session/new')
      const host = await page('session/load', {
        sessionId: 's',
        mcpServers: [{ type: 'acp', serverId: 'tools' }],
      })
      // The inner MCP id is unrelated to the ACP request that has the same one.
      await other.send({ id: 'same', method: '_pending' })
      await agent().receives('_pending')
      const params = { serverId: 'tools', requestId: 'same', sessionId }
      agent().send({ id: 'q', method: 'mcp/message', params }, { method: '_after' })
      expect((await host.receives(isCall('mcp/message'))).params).toEqual(params)
      await host.send({ id: 'q', result: 1 })
      expect((await agent().receives('q')).result).toBe(1)
      await other.receives(isCall('_after'))
      expect(other.received.filter(isCall('mcp/message'))).toEqual([])
    },
  )

  it.each([false, true])(
    'session/close waits for a disconnected page (which returns: %s)',
    async (returns) => {
      const clock = fakeClock()
      const { page, agent, server } = deploy(connect, { sessionGraceMs: 200, connectionGraceMs: 200 })
      const old = await page('session/new')
      await old.request('session/set_mode', { sessionId: 's' })
      old.goOffline()
      await until(() => server.bridge.stats().streams === 0)
      await (await page('session/load')).request('session/close', { sessionId: 's' })
      expect(agent().of('session/close')).toEqual([])
      if (returns) {
        old.network.down = () => false
        await clock.pass(50)
        await old.request('session/set_mode', { sessionId: 's' })
        await old.close()
      }
      await clock.pass(300)
      expect(agent().of('session/close')).toHaveLength(returns ? 0 : 1)
    },
  )

  it('loading unknown sessions evicts no live one', async () => {
    const { page } = deploy(connect, {}, (message, agent) => {
      if (message.method !== 'session/load') return false
      agent.send({ id: message.id, error: { code: -32002 } })
      return true
    })
    await (await page('session/new')).close()
    const { request } = await page()
    for (let n = 0; n < 20; n++) await request('session/load', { sessionId: `unknown ${n}` })
    expect(await request('session/load', { sessionId: 's' })).toHaveProperty('result')
  })
})

describe('an agent request', () => {
  it('fails only when no other page could respond', async () => {
    const { agent, first, second } = await together()
    agent.requestPermission(first.session, 'q')
    await until(() => second.pendingRequests.length === 1)
    await second.respond('q')
    await settle()
    expect(agent.of('q')).toEqual([])
    await first.connection.close()
    expect((await agent.receives('q')).error).toMatchObject({ code: -32601 })
  })

  it('is canceled when another page deletes the session', async () => {
    const { agent, first, second } = await together()
    agent.requestPermission(first.session, 'q')
    await until(() => first.pendingRequests.length === 1)
    await second.send('session/delete')
    agent.respond(await agent.receives('session/delete'))
    await until(() => first.pendingRequests.length === 0)
  })

  it('is cancelled when its connection ends, even without a session', async () => {
    const { agent, newSession, close } = await scene().initialize()
    const { own } = await newSession()
    agent.send({ id: 'q1', method: '_ask' })
    await own.until(({ messages }) => messages.some(({ id }) => id === 'q1'))
    await close()
    expect((await agent.receives('q1')).error).toEqual({ code: -32800, message: 'Request cancelled' })
  })

  it('is cancelled when its session expires', async () => {
    const clock = fakeClock()
    const { agent, newSession } = await scene({ sessionGraceMs: 1000 }).initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 'p1')
    agent.send({ id: 'f1', method: 'fs/read_text_file', params: { sessionId: session, path: '/x' } })
    await stream.until(({ messages }) => messages.length === 2)
    stream.disconnect()
    await settle()
    await clock.pass(1000)
    expect((await agent.receives('p1')).result).toEqual(CANCELLED)
    expect((await agent.receives('f1')).error).toEqual({ code: -32800, message: 'Request cancelled' })
  })
})

describe('a permission request', () => {
  it('is cancelled after `permissionTimeoutMs`, and both the agent and the client are notified', async () => {
    const clock = fakeClock()
    const { initialize, diagnostics } = scene({ permissionTimeoutMs: 5000 })
    const { agent, newSession, get, post } = await initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.length === 1)
    await clock.pass(4999)
    expect(agent.of('p1')).toEqual([])
    await clock.pass(1)
    expect((await agent.receives('p1')).result).toEqual(CANCELLED)
    await stream.until(({ messages }) => messages.length === 2)
    expect(stream.messages[1]).toMatchObject({ method: '$/cancel_request', params: { requestId: 'p1' } })
    expect(diagnostics).toContainEqual(expect.objectContaining({ type: 'permission_timeout' }))
    expect(await post({ id: 'p1', result: CHOSEN }, session)).toBe(202)
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.logWithoutCursors).toEqual(['2 $/cancel_request', ': replay_complete'])
    expect(agent.of('p1')).toHaveLength(1)
  })
})
