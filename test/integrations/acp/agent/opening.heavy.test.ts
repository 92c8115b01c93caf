import { describe, expect, it } from 'vitest'
import { MockAgent } from '../../../support/acp/agent.ts'
import { Reader, scene } from '../../../support/acp/bridge.ts'
import { isResponseTo, texts } from '../../../support/acp/client.ts'
import { Tab } from '../../../support/acp/tab.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { settle, until } from '../../../support/until.ts'

import { ADA, agentOf, BY_NAME, remembering, twoPages } from './shared-agent.ts'

describe('a page that loads a live session', () => {
  it('receives the history, the turn state and pending requests, then the response', async () => {
    const { agent, first, second } = await twoPages()
    for (const text of ['Let ', 'me ', 'see.']) agent.chunk(first.session, text)
    agent.requestPermission(first.session, 'q')
    await until(() => first.pendingRequests.length === 1)
    const load = await second.load(first.session)
    await until(() => second.responseTo(load) !== undefined)
    expect(second.messages.map(({ method, id }) => method ?? id)).toEqual([
      '_resumable_bus/history',
      'session/update',
      'session/update',
      '_resumable_bus/turn',
      'session/request_permission',
      load,
    ])
    expect([second.text, second.turns]).toEqual(['[hello]Let me see.', ['running']])
    expect(agent.of('session/load')).toEqual([])
    agent.chunk(first.session, ' Yes.')
    await until(() => second.text.endsWith('Yes.'))
  })

  it('receives the response first, on the connection stream, if it opens the session stream later', async () => {
    const { agent, first, second } = await twoPages()
    agent.chunk(first.session, 'old')
    await until(() => first.text === 'old')
    const own = await second.connection.get()
    await second.connection.post({ id: 'load', method: 'session/load', params: { sessionId: first.session } })
    await own.until(({ log }) => log.includes('response load'))
    agent.chunk(first.session, ' and new')
    const stream = await second.connection.get(first.session)
    await stream.until(({ chunks }) => chunks.join('') === 'helloold and new')
  })

  it('receives the whole history after another response has repeated the session ID', async () => {
    const { agent, first, second } = await twoPages()
    const status = await first.send('_status')
    agent.respond(await agent.receives('_status'), { sessionId: first.session, tokens: 7 })
    await until(() => first.responseTo(status) !== undefined)
    const load = await second.load(first.session)
    await until(() => second.responseTo(load) !== undefined)
    expect([second.text, second.responseTo(load).result]).toEqual(['[hello]', {}])
  })

  it('gets no history with `session/resume`', async () => {
    const { agent, first, second } = await twoPages()
    agent.chunk(first.session, 'old')
    await until(() => first.text === 'old')
    await second.connection.post({
      id: 'resume',
      method: 'session/resume',
      params: { sessionId: first.session },
    })
    const stream = await second.connection.get(first.session)
    await stream.until(({ log }) => log.includes('response resume'))
    agent.chunk(first.session, 'new')
    await stream.until(({ chunks }) => chunks.length > 0)
    expect(stream.chunks).toEqual(['new'])
  })

  it('receives the current commands, even without the history', async () => {
    const { found, agent, first, second } = await twoPages({ limits: { maxTranscriptBytes: 300 } })
    const { session } = first
    const update = { sessionUpdate: 'available_commands_update', availableCommands: [{ name: 'plan' }] }
    agent.send({ method: 'session/update', params: { sessionId: session, update } })
    agent.chunk(session, 'x'.repeat(290))
    await until(() => first.text !== '')
    await second.load(session)
    const third = await found.initialize(ADA)
    await third.post({ id: 1, method: 'session/resume', params: { sessionId: session } })
    for (const { connection } of [second, { connection: third }]) {
      const stream = await connection.get(session, 0)
      await stream.until(({ messages }) => messages.some(({ params }) => params?.update?.availableCommands))
    }
  })

  it('is not blocked by a malformed update', async () => {
    const { agent, first, second } = await twoPages()
    agent.send({ method: 'session/update', params: { sessionId: first.session, update: 0 } })
    agent.chunk(first.session, 'more')
    await until(() => first.text === 'more')
    await second.load(first.session)
    await until(() => second.text === '[hello]more')
  })

  it('receives the current modes and options', async () => {
    const { agent, first, second } = await twoPages()
    const mode = await first.send('session/set_mode', { modeId: 'plan' })
    agent.respond(await agent.receives('session/set_mode'))
    await until(() => first.responseTo(mode) !== undefined)
    agent.send({
      method: 'session/update',
      params: {
        sessionId: first.session,
        update: { sessionUpdate: 'config_option_update', configOptions: [{ id: 'model' }] },
      },
    })
    await until(() => first.messages.some(({ params }) => params?.update?.configOptions))
    const load = await second.load(first.session)
    await until(() => second.responseTo(load) !== undefined)
    expect(second.responseTo(load)?.result).toEqual({ configOptions: [{ id: 'model' }] })
    expect(second.messages.flatMap(({ params }) => params?.update?.currentModeId ?? [])).toEqual(['plan'])
  })

  it('is told once if the history exceeded `maxTranscriptBytes`', async () => {
    const { agent, first, second } = await twoPages({ limits: { maxTranscriptBytes: 900 } })
    for (const n of [1, 2, 3]) {
      agent.chunk(first.session, `${n}`.repeat(400))
      agent.send({ method: 'session/update', params: { sessionId: first.session, update: { n } } })
    }
    await until(() => first.messages.length === 6)
    await second.load(first.session)
    await until(() => second.text.length > 0)
    expect(second.messages[1]).toMatchObject({
      method: '_resumable_bus/state_resync_required',
      params: { sessionId: first.session, reason: 'transcript_truncated' },
    })
    expect(second.text).toBe('3'.repeat(400))
    // A page that loads the session again because of that must not loop.
    await second.request('session/load')
    expect(second.text).toBe('3'.repeat(800))
    expect(second.messages.filter(({ params }) => params?.reason)).toHaveLength(1)
  })

  it('misses nothing of a history that is longer than the ring, across disconnects', async () => {
    const { agent, first, second } = await twoPages({ ringSize: 1000 })
    const updates = Array.from({ length: 2000 }, (_, n) => ({ sessionUpdate: 'tool_call', n }))
    for (const update of updates)
      agent.send({ method: 'session/update', params: { sessionId: first.session, update } })
    await until(() => first.messages.length === 2000)
    const load = await second.load(first.session)
    for (let times = 0; times < 5; times++) {
      await settle(1)
      second.disconnect()
      await second.reconnect()
    }
    await until(() => second.responseTo(load) !== undefined)
    const calls = second.messages.filter(({ params }) => params?.update?.sessionUpdate === 'tool_call')
    expect(calls.map(({ params }) => params.update.n)).toEqual(updates.map(({ n }) => n))
    expect(second.messages.at(-1)?.id).toBe(load)
  })
})

describe('a session that is not live', () => {
  /** A page that loads an old session, of which the agent replays three messages. */
  async function loading() {
    const found = scene(BY_NAME)
    const first = await Tab.open(found, ADA)
    const load = await first.load('old')
    const agent = agentOf(found)
    const received = await agent.receives('session/load')
    for (const text of ['1', '2', '3']) agent.chunk('old', text)
    return { found, agent, first, load, received }
  }

  it('is loaded by the agent once for all clients that request it', async () => {
    const { found, agent, first, load, received } = await loading()
    const second = await Tab.open(found, ADA)
    const again = await second.load('old')
    agent.respond(received, { modes: null })
    await until(() => second.responseTo(again) !== undefined)
    expect([first.text, second.text]).toEqual(['123', '123'])
    expect(first.messages.at(-1)).toEqual({ jsonrpc: '2.0', id: load, result: { modes: null } })
    expect(second.messages.at(-1)).toEqual({ jsonrpc: '2.0', id: again, result: { modes: null } })
    expect(agent.of('session/load')).toHaveLength(1)
  })

  it('reaches the second requester after the first has left, and stays with its agent meanwhile', async () => {
    const found = scene(BY_NAME, remembering)
    const [first, second] = [await Tab.open(found, ADA), await Tab.open(found, ADA)]
    await first.load('old')
    const load = await second.load('old')
    const received = await agentOf(found).receives('session/load')
    await first.connection.close()
    const editor = await Tab.open(found, ADA, { clientCapabilities: { terminal: true } })
    expect((await editor.request('session/load', { sessionId: 'old' })).error).toBeDefined()
    agentOf(found).respond(received)
    await until(() => second.responseTo(load) !== undefined)
  })

  it('is requested again for the next client if the first request fails', async () => {
    const { found, agent, first, load, received } = await loading()
    const second = await Tab.open(found, ADA)
    await second.load('old')
    agent.send({ id: received.id, error: { code: -32000, message: 'not now' } })
    await agent.receives('session/load', 2)
    await until(() => first.responseTo(load) !== undefined)
    expect(first.responseTo(load)).toMatchObject({ error: { message: 'not now' } })
  })

  it('has no history if it was resumed, until a page loads it: then the agent replays it to that page alone', async () => {
    const found = scene(BY_NAME, remembering)
    const first = await Tab.open(found, ADA)
    await first.connection.post({ id: 1, method: 'session/resume', params: { sessionId: 'old' } })
    const stream = await first.connection.get('old')
    const agent = agentOf(found)
    agent.respond(await agent.receives('session/resume'))
    await stream.until(({ log }) => log.includes('response 1'))
    const second = await Tab.open(found, ADA)
    const load = await second.load('old')
    const received = await agent.receives('session/load')
    agent.chunk('old', 'history')
    agent.respond(received)
    await until(() => second.responseTo(load) !== undefined)
    agent.chunk('old', ' and news')
    await until(() => second.text === 'history and news')
    await stream.until(({ chunks }) => chunks.length > 0)
    expect(stream.chunks).toEqual([' and news'])
  })

  it('is replayed to no other page, even if that page resumed it and has not opened its stream yet', async () => {
    const found = scene(BY_NAME, remembering)
    const first = await Tab.open(found, ADA)
    await first.connection.post({ id: 1, method: 'session/resume', params: { sessionId: 'old' } })
    const agent = agentOf(found)
    agent.respond(await agent.receives('session/resume'))
    agent.chunk('old', 'commands')
    await settle()
    const second = await Tab.open(found, ADA)
    const load = await second.load('old')
    const received = await agent.receives('session/load')
    agent.chunk('old', 'history')
    await settle()
    const stream = await first.connection.get('old')
    await settle()
    agent.chunk('old', ' and more')
    agent.respond(received)
    await until(() => second.responseTo(load) !== undefined)
    agent.chunk('old', ', and news')
    await until(() => second.text === 'history and more, and news')
    await stream.until(({ chunks }) => chunks.at(-1) === ', and news')
    expect(stream.chunks).toEqual(['commands', ', and news'])
  })

  it('arrives whole, wherever the client is in the replay when a message continues', async () => {
    const found = scene(BY_NAME, remembering)
    const resumed = await Tab.open(found, ADA)
    const agent = agentOf(found)
    for (const count of Array.from({ length: 24 }, (_, n) => n + 14)) {
      const sessionId = `old ${count}`
      await resumed.connection.post({ id: sessionId, method: 'session/resume', params: { sessionId } })
      agent.respond(await agent.receives('session/resume', count - 13))
      const line = await found.initialize(ADA)
      await line.post({ id: 1, method: 'session/load', params: { sessionId } })
      const received = await agent.receives('session/load', count - 13)
      const update = { sessionUpdate: 'tool_call', title: 'x'.repeat(3000) }
      for (let n = 1; n < count; n++) agent.send({ method: 'session/update', params: { sessionId, update } })
      agent.chunk(sessionId, 'one')
      await settle()
      const headers = {
        ...ADA,
        accept: 'text/event-stream',
        'acp-connection-id': line.id,
        'acp-session-id': sessionId,
      }
      const response = await found.bridge.handleRequest(new Request('http://host/', { headers }))
      await settle()
      agent.chunk(sessionId, ' two')
      await settle()
      const stream = new Reader(response)
      agent.respond(received)
      await stream.until(({ chunks }) => chunks.join('').endsWith('two'))
      expect(stream.chunks.join('')).toBe('one two')
    }
  })

  it('is refused to a client with an agent of its own while another agent of the owner works on it', async () => {
    const { found, agent, first } = await twoPages()
    const editor = await Tab.open(found, ADA, { clientCapabilities: { terminal: true } })
    const { error } = await editor.request('session/load', { sessionId: first.session })
    expect(error.message).toContain('another agent')
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await first.connection.close()
    await editor.send('session/load', { sessionId: first.session })
    await editor.connection.agent.receives('session/load')
  })

  it.each(TRANSPORTS)(
    'is refused to a page with another query, which has another agent, over %s',
    async (_, connect) => {
      const found = scene({ authorize: () => 'ada' })
      const { handleRequest, handleUpgrade } = found.bridge
      const withToken = (request: Request) => new Request(`${request.url}?token=2`, request)
      const bridge = {
        ...found.bridge,
        handleRequest: (request: Request) => handleRequest(withToken(request)),
        handleUpgrade: (request: Request) => handleUpgrade(withToken(request)),
      }
      const session = await connect(found).user.start()
      const { user } = connect({ bridge })
      await user.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await user.send({ id: 'load', method: 'session/load', params: { sessionId: session } })
      expect((await user.receives(isResponseTo('load'))).error.message).toContain('another agent')
    },
  )

  it('is refused, without an owner, while another connection has the session', async () => {
    const found = scene()
    const first = await Tab.withNewSession(found)
    const second = await Tab.open(found)
    const { error } = await second.request('session/load', { sessionId: first.session })
    expect(error.message).toContain('another agent')
    await first.connection.close()
    await second.send('session/load', { sessionId: first.session })
    await second.connection.agent.receives('session/load')
  })
})

describe('a history that is still in transit', () => {
  it.each(['load', 'prompt'])('is not overtaken by the response to an earlier %s', async (earlier) => {
    const { found, agent, first, prompt } = await twoPages()
    first.disconnect()
    await until(() => found.diagnostics.some(({ type }) => type === 'stream_detached'))
    const load = await first.send('session/load')
    const last = earlier === 'load' ? await first.send('session/load') : load
    agent.chunk(first.session, 'last words')
    agent.respond({ id: prompt }, { stopReason: 'end_turn' })
    await settle()
    await first.reconnect()
    await until(() => [prompt, last].every((id) => first.responseTo(id) !== undefined))
    const at = first.messages.findIndex(isResponseTo(earlier === 'load' ? load : prompt))
    expect(texts(first.messages.slice(0, at))).toEqual(['hello', 'last words'])
  })

  it('arrives whole from an unshared agent that sends more after its response', async () => {
    const { agent, post, get } = await scene().initialize({}, { clientCapabilities: { terminal: true } })
    const own = await get()
    await post({ id: 1, method: 'session/load', params: { sessionId: 'old' } })
    agent.chunk('old', 'history, ')
    agent.respond({ id: 1 })
    agent.chunk('old', 'news')
    agent.send({ method: '_done' })
    await own.until(({ messages }) => messages.some(({ method }) => method === '_done'))
    const stream = await get('old')
    await stream.until(({ chunks }) => chunks.join('') === 'history, news')
  })
})

describe('transcripts that exceed `maxTotalTranscriptBytes`', () => {
  /** A page in each of two sessions, and the first of these is too old to be kept. */
  async function crowded(createAgent = remembering) {
    const found = scene({ ...BY_NAME, limits: { maxTotalTranscriptBytes: 2500 } }, createAgent)
    const [old, recent] = [await Tab.withNewSession(found, ADA), await Tab.withNewSession(found, ADA)]
    const agent = agentOf(found)
    for (const { session } of [old, recent, recent]) agent.chunk(session, '.'.repeat(1000))
    await until(() => recent.text.length === 2000)
    return { agent, old, recent, next: await Tab.open(found, ADA) }
  }

  it('are dropped for the session that was silent for longest, whose agent then supplies the history', async () => {
    const { agent, old, recent, next } = await crowded()
    await next.request('session/load', { sessionId: recent.session })
    expect(agent.of('session/load')).toHaveLength(0)
    const load = await next.load(old.session)
    const received = await agent.receives('session/load')
    agent.chunk(old.session, 'all of it')
    agent.respond(received)
    await until(() => next.responseTo(load) !== undefined)
    expect([next.text, old.text]).toEqual(['all of it', '.'.repeat(1000)])
  })

  it('are supplied before the next turn starts, which every page receives whole', async () => {
    const found = scene({ ...BY_NAME, limits: { maxTotalTranscriptBytes: 20 } }, remembering)
    const first = await Tab.withNewSession(found, ADA)
    const second = await Tab.open(found, ADA)
    await second.load(first.session)
    await until(() => second.turns.length > 0)
    const agent = agentOf(found)
    agent.chunk(first.session, 'more than is kept of it')
    const third = await Tab.open(found, ADA)
    await third.load(first.session)
    const load = await agent.receives('session/load')
    await first.prompt('go')
    await settle()
    agent.chunk(first.session, 'history')
    agent.respond(load)
    await agent.receives('session/prompt')
    agent.chunk(first.session, ' new')
    await until(() => [first, second, third].every(({ text }) => text.endsWith(' new')))
    expect(second.text).toBe('more than is kept of it[go] new')
    expect(third.text).toBe('history[go] new')
  })

  it.each([
    ['while a turn runs', true],
    ['by an agent that cannot load sessions', false],
  ])('are announced as missing %s', async (_, isRunning) => {
    const { agent, old, next } = await crowded(isRunning ? remembering : () => new MockAgent())
    if (isRunning) {
      await old.send('session/prompt', { prompt: [] })
      await agent.receives('session/prompt')
    }
    agent.chunk(old.session, 'the rest')
    await next.load(old.session)
    await until(() => next.text.length > 0)
    expect(next.messages[1]).toMatchObject({ params: { reason: 'transcript_truncated' } })
    expect([next.text, agent.of('session/load')]).toEqual(['the rest', []])
  })
})

describe('a new session', () => {
  /** Two pages, of which the second waits for a session. */
  async function creating() {
    const agent = new MockAgent({ write() {} })
    const found = scene(BY_NAME, () => agent)
    const [first, second] = [await Tab.open(found, ADA), await Tab.open(found, ADA)]
    await second.connection.post({ id: 'new', method: 'session/new', params: {} })
    return { agent, first, second, received: await agent.receives('session/new') }
  }

  it('may have updates and requests before the agent has responded', async () => {
    const { agent, second, received } = await creating()
    agent.chunk('s', 'early')
    agent.requestPermission('s', 'q')
    agent.respond(received, { sessionId: 's' })
    const stream = await second.connection.get('s')
    await stream.until(({ messages }) => messages.length === 2)
    expect(stream.logWithoutCursors).toEqual(['1 session/update', '2 session/request_permission'])
  })

  it('does not include a creator that has left', async () => {
    const { agent, first, second, received } = await creating()
    await second.connection.close()
    agent.respond(received, { sessionId: 's' })
    await first.load('s')
    agent.respond(await agent.receives('session/load'))
    agent.requestPermission('s', 'q')
    await until(() => first.pendingRequests.length === 1)
    await first.respond('q')
    // No other client could respond.
    await agent.receives('q')
  })
})
