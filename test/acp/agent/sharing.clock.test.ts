import { describe, expect, it } from 'vitest'
import { type Message, MockAgent } from '../../support/acp-agent.ts'
import { INITIALIZE, JSON_HEADERS, Reader, type Scene, scene } from '../../support/acp-bridge.ts'
import { isResponseTo, texts } from '../../support/acp-client.ts'
import { Tab } from '../../support/acp-tab.ts'
import { TRANSPORTS } from '../../support/acp-wires.ts'
import { fakeClock } from '../../support/http-surfaces.ts'
import { settle, until } from '../../support/until.ts'

/** The header `who` names the user. */
const BY_NAME = { authorize: (request: Request) => request.headers.get('who') ?? false }
const ADA = { who: 'ada' }
const EVE = { who: 'eve' }

/** An agent that can be asked for the history of its sessions. */
const remembering = () => new MockAgent({ agentCapabilities: { loadSession: true } })

const agentOf = (found: Scene) => found.agents[0] as MockAgent

/** Two pages of a user, of which the first has a session with a running turn. */
async function twoPages(options = {}) {
  const found = scene({ ...BY_NAME, ...options })
  const first = await Tab.withNewSession(found, ADA)
  const agent = agentOf(found)
  const prompt = await first.prompt('hello')
  await agent.receives('session/prompt')
  const second = await Tab.open(found, ADA)
  return { found, agent, first, second, prompt }
}

/** The same, with the second page in the session. */
async function together(options = {}) {
  const pages = await twoPages(options)
  const load = await pages.second.load(pages.first.session)
  await until(() => pages.second.responseTo(load) !== undefined)
  return pages
}

const idOf = ({ id }: { id?: unknown }) => id

describe('which agent a connection gets', () => {
  const naming = (id: string) => ({ _meta: { 'resumable-bus': { connection: id } } })

  it('is the one of its owner, which is initialized once', async () => {
    const found = scene(BY_NAME)
    for (const headers of [ADA, EVE, ADA, EVE, ADA]) await found.initialize(headers)
    expect(found.agents).toHaveLength(2)
    expect(agentOf(found).of('initialize')).toHaveLength(1)
  })

  it('is the same though the second connection comes before the agent has answered the first', async () => {
    const agent = new MockAgent({ responds: false })
    const found = scene(BY_NAME, () => agent)
    const connections = [found.initialize(ADA), found.initialize(ADA)]
    const asked = await agent.receives('initialize')
    agent.respond(asked, { protocolVersion: 1 })
    expect(new Set((await Promise.all(connections)).map(idOf)).size).toBe(2)
    expect(found.agents).toHaveLength(1)
  })

  it.each([
    ['files', { clientCapabilities: { fs: { readTextFile: true } } }, 2],
    ['a terminal', { clientCapabilities: { terminal: true } }, 2],
    ['no files', { clientCapabilities: { fs: { readTextFile: false }, terminal: false } }, 1],
  ])('is its own if the client offers %s', async (_, params, agents) => {
    const found = scene(BY_NAME)
    await found.initialize(ADA)
    await found.initialize(ADA, params)
    expect(found.agents).toHaveLength(agents)
  })

  it('is found though the client sends objects that cannot be made a text', async () => {
    const found = scene(BY_NAME)
    const odd = { toString: 0 }
    await found.initialize(ADA, { protocolVersion: odd })
    const line = await found.initialize(ADA, { _meta: { 'resumable-bus': { connection: odd } } })
    expect([await line.post({ method: odd }), found.agents.length]).toEqual([202, 1])
  })

  it('is another one at another path', async () => {
    const found = scene(BY_NAME)
    const body = JSON.stringify(INITIALIZE)
    const headers = { ...JSON_HEADERS, ...ADA }
    for (const url of ['http://one/acp', 'https://two/acp', 'http://one/other', 'http://one/acp?x']) {
      await found.bridge.handleRequest(new Request(url, { method: 'POST', headers, body }))
    }
    expect(found.agents).toHaveLength(3)
  })

  it('is the one that the client had before, though its query has changed, as a token does', async () => {
    const found = scene(BY_NAME)
    const { id } = await found.initialize(ADA)
    const post = (message: object, headers = {}) =>
      found.bridge.handleRequest(
        new Request('http://host/acp?token=2', {
          method: 'POST',
          headers: { ...JSON_HEADERS, ...ADA, ...headers },
          body: JSON.stringify({ jsonrpc: '2.0', ...message }),
        }),
      )
    await post(INITIALIZE)
    const back = await post({ ...INITIALIZE, params: { protocolVersion: 1, ...naming(id) } })
    const connection = back.headers.get('acp-connection-id') as string
    await post({ method: '_hello' }, { 'acp-connection-id': connection })
    expect(found.agents.map((agent) => agent.of('_hello').length)).toEqual([1, 0])
  })

  it('is, without an owner, a new one or that of the connection that the client had before', async () => {
    const found = scene()
    const first = await found.initialize()
    await found.initialize()
    expect(found.agents).toHaveLength(2)
    const second = await found.initialize({}, naming(first.id))
    await found.initialize({}, naming(second.id))
    expect(found.agents).toHaveLength(2)
    await found.initialize({}, naming('guessed'))
    await found.initialize({}, naming(''))
    expect(found.agents).toHaveLength(4)
  })

  it('is never that of another owner, also if the client names a connection of theirs', async () => {
    const found = scene(BY_NAME)
    const { id } = await found.initialize(ADA)
    await found.initialize(EVE, naming(id))
    expect(found.agents).toHaveLength(2)
  })

  it('is a new one once the old one is gone', async () => {
    const found = scene(BY_NAME)
    await found.initialize(ADA)
    agentOf(found).exit()
    await settle()
    await found.initialize(ADA)
    expect(found.agents).toHaveLength(2)
  })
})

describe('a page that loads a live session', () => {
  it('gets what was said, the state of the turn and the open questions, then the answer', async () => {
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

  it('gets the answer first, on the stream of the connection, if it opens that of the session later', async () => {
    const { agent, first, second } = await twoPages()
    agent.chunk(first.session, 'old')
    await until(() => first.text === 'old')
    const own = await second.connection.get()
    await second.connection.post({ id: 'load', method: 'session/load', params: { sessionId: first.session } })
    await own.until(({ log }) => log.includes('answer load'))
    agent.chunk(first.session, ' and new')
    const stream = await second.connection.get(first.session)
    await stream.until(({ chunks }) => chunks.join('') === 'helloold and new')
  })

  it('gets it whole after an answer of the agent that repeats its id', async () => {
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
    await stream.until(({ log }) => log.includes('answer resume'))
    agent.chunk(first.session, 'new')
    await stream.until(({ chunks }) => chunks.length > 0)
    expect(stream.chunks).toEqual(['new'])
  })

  it('gets the commands of the agent, also without the update that named them', async () => {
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

  it('is not held up by an update that is none', async () => {
    const { agent, first, second } = await twoPages()
    agent.send({ method: 'session/update', params: { sessionId: first.session, update: 0 } })
    agent.chunk(first.session, 'more')
    await until(() => first.text === 'more')
    await second.load(first.session)
    await until(() => second.text === '[hello]more')
  })

  it('gets the modes and options as they are now', async () => {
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
    expect(second.responseTo(load)?.result).toEqual({
      modes: { currentModeId: 'plan' },
      configOptions: [{ id: 'model' }],
    })
  })

  it('is told, once, if the beginning was too much for `maxTranscriptBytes`', async () => {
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
    // A page that loads the session again because of that must not do so for ever.
    await second.request('session/load')
    expect(second.text).toBe('3'.repeat(800))
    expect(second.messages.filter(({ params }) => params?.reason)).toHaveLength(1)
  })

  it('misses nothing of a history that is longer than the ring, though the connection is cut', async () => {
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
    const asked = await agent.receives('session/load')
    for (const text of ['1', '2', '3']) agent.chunk('old', text)
    return { found, agent, first, load, asked }
  }

  it('is loaded by the agent, once for all that ask for it', async () => {
    const { found, agent, first, load, asked } = await loading()
    const second = await Tab.open(found, ADA)
    const again = await second.load('old')
    agent.respond(asked, { modes: null })
    await until(() => second.responseTo(again) !== undefined)
    expect([first.text, second.text]).toEqual(['123', '123'])
    expect(first.messages.at(-1)).toEqual({ jsonrpc: '2.0', id: load, result: { modes: null } })
    expect(second.messages.at(-1)).toEqual({ jsonrpc: '2.0', id: again, result: { modes: null } })
    expect(agent.of('session/load')).toHaveLength(1)
  })

  it('is brought to the second that asked though the first has left and another agent wants it, too', async () => {
    const found = scene(BY_NAME, remembering)
    const [first, second] = [await Tab.open(found, ADA), await Tab.open(found, ADA)]
    await first.load('old')
    const load = await second.load('old')
    const asked = await agentOf(found).receives('session/load')
    await first.connection.close()
    const editor = await Tab.open(found, ADA, { clientCapabilities: { terminal: true } })
    expect((await editor.request('session/load', { sessionId: 'old' })).error).toBeDefined()
    agentOf(found).respond(asked)
    await until(() => second.responseTo(load) !== undefined)
  })

  it('is asked for again for the next one if the agent refuses the first', async () => {
    const { found, agent, first, load, asked } = await loading()
    const second = await Tab.open(found, ADA)
    await second.load('old')
    agent.send({ id: asked.id, error: { code: -32000, message: 'not now' } })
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
    await stream.until(({ log }) => log.includes('answer 1'))
    const second = await Tab.open(found, ADA)
    const load = await second.load('old')
    const asked = await agent.receives('session/load')
    agent.chunk('old', 'history')
    agent.respond(asked)
    await until(() => second.responseTo(load) !== undefined)
    agent.chunk('old', ' and news')
    await until(() => second.text === 'history and news')
    await stream.until(({ chunks }) => chunks.length > 0)
    expect(stream.chunks).toEqual([' and news'])
  })

  it('is replayed to nobody else, also if another page resumed it and has not opened its stream yet', async () => {
    const found = scene(BY_NAME, remembering)
    const first = await Tab.open(found, ADA)
    await first.connection.post({ id: 1, method: 'session/resume', params: { sessionId: 'old' } })
    const agent = agentOf(found)
    agent.respond(await agent.receives('session/resume'))
    agent.chunk('old', 'commands')
    await settle()
    const second = await Tab.open(found, ADA)
    const load = await second.load('old')
    const asked = await agent.receives('session/load')
    agent.chunk('old', 'history')
    await settle()
    const stream = await first.connection.get('old')
    await settle()
    agent.chunk('old', ' and more')
    agent.respond(asked)
    await until(() => second.responseTo(load) !== undefined)
    agent.chunk('old', ', and news')
    await until(() => second.text === 'history and more, and news')
    await stream.until(({ chunks }) => chunks.at(-1) === ', and news')
    expect(stream.chunks).toEqual(['commands', ', and news'])
  })

  it('comes whole, wherever the client is when a text goes on', async () => {
    const found = scene(BY_NAME, remembering)
    const resumed = await Tab.open(found, ADA)
    const agent = agentOf(found)
    for (const count of Array.from({ length: 24 }, (_, n) => n + 14)) {
      const sessionId = `old ${count}`
      await resumed.connection.post({ id: sessionId, method: 'session/resume', params: { sessionId } })
      agent.respond(await agent.receives('session/resume', count - 13))
      const line = await found.initialize(ADA)
      await line.post({ id: 1, method: 'session/load', params: { sessionId } })
      const asked = await agent.receives('session/load', count - 13)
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
      agent.respond(asked)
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

  it('is refused, without an owner, while the connection is there that has the session', async () => {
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

describe('a history that is still on its way', () => {
  it.each(['load', 'prompt'])('is not overtaken by the answer to an earlier %s', async (earlier) => {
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

  it('comes whole to a client with an agent of its own, which says more after its answer', async () => {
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

describe('sessions that nobody uses', () => {
  it('stay live up to 16. Those that were left first are loaded by the agent again', async () => {
    const found = scene(BY_NAME)
    const pages: Tab[] = []
    while (pages.length < 17) pages.push(await Tab.withNewSession(found, ADA))
    const agent = agentOf(found)
    const [first, ...others] = pages as [Tab, ...Tab[]]
    for (const page of [...others, first]) await page.connection.close()
    for (const { session } of pages) await (await Tab.open(found, ADA)).load(session)
    await agent.receives('session/load')
    await settle()
    expect(agent.of('session/load').map(({ params }) => params.sessionId)).toEqual([others[0]?.session])
  })
})

describe('transcripts that are too much for `maxTotalTranscriptBytes`', () => {
  /** A page in each of two sessions, and the first of these is too old to be kept. */
  async function crowded(createAgent = remembering) {
    const found = scene({ ...BY_NAME, limits: { maxTotalTranscriptBytes: 2500 } }, createAgent)
    const [old, recent] = [await Tab.withNewSession(found, ADA), await Tab.withNewSession(found, ADA)]
    const agent = agentOf(found)
    for (const { session } of [old, recent, recent]) agent.chunk(session, '.'.repeat(1000))
    await until(() => recent.text.length === 2000)
    return { agent, old, recent, next: await Tab.open(found, ADA) }
  }

  it('are forgotten from the session that was silent for longest. The agent brings its history again', async () => {
    const { agent, old, recent, next } = await crowded()
    await next.request('session/load', { sessionId: recent.session })
    expect(agent.of('session/load')).toHaveLength(0)
    const load = await next.load(old.session)
    const asked = await agent.receives('session/load')
    agent.chunk(old.session, 'all of it')
    agent.respond(asked)
    await until(() => next.responseTo(load) !== undefined)
    expect([next.text, old.text]).toEqual(['all of it', '.'.repeat(1000)])
  })

  it('come again before the next turn, of which nobody misses anything', async () => {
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

describe('a prompt', () => {
  it('is shown to the others, who hear of its turn and of the end', async () => {
    const { agent, first, second, prompt } = await together()
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => first.responseTo(prompt) !== undefined)
    const next = await second.prompt('and now?')
    agent.respond(await agent.receives('session/prompt', 2), { stopReason: 'refusal' })
    await until(() => second.responseTo(next) !== undefined && first.turns.length === 2)
    expect([first.text, first.turns]).toEqual(['[and now?]', ['running', 'refusal']])
    expect([second.text, second.turns]).toEqual(['[hello]', ['running', 'end_turn']])
  })

  it('that expects no answer begins no turn, whose end nobody would hear of', async () => {
    const found = scene(BY_NAME)
    const first = await Tab.withNewSession(found, ADA)
    const second = await Tab.open(found, ADA)
    await second.load(first.session)
    await until(() => second.turns.length === 1)
    await first.connection.post({ method: 'session/prompt', params: { sessionId: first.session } })
    agentOf(found).chunk(first.session, 'after it')
    await until(() => second.text === 'after it')
    expect(second.turns).toEqual(['idle'])
  })

  it('waits while the turn of another page runs, and not for a turn of its own', async () => {
    const { agent, first, second } = await together()
    await second.prompt('second')
    await first.prompt('more')
    await agent.receives('session/prompt', 2)
    const texts = () => agent.of('session/prompt').map(({ params }) => params.prompt[0].text)
    expect(texts()).toEqual(['hello', 'more'])
    for (const { id } of agent.of('session/prompt')) agent.respond({ id }, { stopReason: 'end_turn' })
    await agent.receives('session/prompt', 3)
    expect(texts()).toEqual(['hello', 'more', 'second'])
  })

  it('that waits is run though its page has left, and not if the page has closed the session', async () => {
    const { found, agent, first, second } = await together()
    const third = await Tab.open(found, ADA)
    await third.load(first.session)
    const dropped = await third.prompt('never')
    await second.prompt('later')
    await third.send('session/close')
    await until(() => third.responseTo(dropped) !== undefined)
    expect(third.responseTo(dropped)?.result).toEqual({ stopReason: 'cancelled' })
    await second.connection.close()
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    agent.respond(await agent.receives('session/prompt', 2), { stopReason: 'end_turn' })
    await until(() => first.turns.length === 2)
    expect([first.text, agent.of('session/prompt').length]).toEqual(['[later]', 2])
  })

  it('that waits is answered `cancelled` when any page cancels', async () => {
    const { agent, first, second } = await together()
    const waiting = await second.prompt('second')
    await first.cancel()
    await until(() => second.responseTo(waiting) !== undefined)
    expect(second.responseTo(waiting)?.result).toEqual({ stopReason: 'cancelled' })
    expect(agent.of('session/cancel')).toHaveLength(1)
    expect(agent.of('session/prompt')).toHaveLength(1)
  })

  it('is cancelled under the id that its agent knows', async () => {
    const { agent, first, second, prompt } = await together()
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => first.responseTo(prompt) !== undefined)
    const next = await second.prompt('second')
    const heard = await agent.receives('session/prompt', 2)
    expect(heard.id).not.toBe(next)
    await second.connection.post({ method: '$/cancel_request', params: { requestId: next } })
    expect((await agent.receives('$/cancel_request')).params).toEqual({ requestId: heard.id })
  })

  it('is told to the page that took the place of the one that had sent it', async () => {
    const { agent, first, second } = await twoPages()
    first.vanish()
    await second.load(first.session)
    await until(() => second.turns.length === 1)
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => second.turns.length === 2)
    expect(second.turns).toEqual(['running', 'end_turn'])
  })
})

describe('a page that loads its session again while its own turn runs', () => {
  it('gets the answer to its prompt once, and hears of the end like any other', async () => {
    const { agent, first, prompt } = await twoPages()
    const load = await first.load(first.session)
    await until(() => first.responseTo(load) !== undefined)
    agent.respond(await agent.receives('session/prompt'), { stopReason: 'end_turn' })
    await until(() => first.turns.length === 2)
    expect(first.turns).toEqual(['running', 'end_turn'])
    expect(first.messages.filter(({ id, method }) => id === prompt && !method)).toHaveLength(1)
  })
})

describe('a new session', () => {
  /** Two pages, of which the second waits for a session. */
  async function creating() {
    const agent = new MockAgent({ write() {} })
    const found = scene(BY_NAME, () => agent)
    const [first, second] = [await Tab.open(found, ADA), await Tab.open(found, ADA)]
    await second.connection.post({ id: 'new', method: 'session/new', params: {} })
    return { agent, first, second, asked: await agent.receives('session/new') }
  }

  it('may be spoken of before the agent has answered', async () => {
    const { agent, second, asked } = await creating()
    agent.chunk('s', 'early')
    agent.requestPermission('s', 'q')
    agent.respond(asked, { sessionId: 's' })
    const stream = await second.connection.get('s')
    await stream.until(({ messages }) => messages.length === 2)
    expect(stream.logWithoutCursors).toEqual(['1 session/update', '2 session/request_permission'])
  })

  it('has no place for the page that asked for it, if that has left', async () => {
    const { agent, first, second, asked } = await creating()
    await second.connection.close()
    agent.respond(asked, { sessionId: 's' })
    await first.load('s')
    agent.respond(await agent.receives('session/load'))
    agent.requestPermission('s', 'q')
    await until(() => first.pendingRequests.length === 1)
    await first.respond('q')
    // Nobody else is left who could answer.
    await agent.receives('q')
  })
})

describe('a question', () => {
  it('is answered by the first page that has a result. The others are told', async () => {
    const { found, agent, first, second } = await together()
    const silent = await Tab.open(found, ADA)
    await silent.load(first.session)
    agent.requestPermission(first.session, 'q')
    await until(() => [first, second, silent].every(({ pendingRequests }) => pendingRequests.length === 1))
    await second.respond('q')
    await first.respond('q', 'yes')
    expect((await agent.receives('q')).result).toEqual({ outcome: { outcome: 'selected', optionId: 'yes' } })
    await until(() => silent.pendingRequests.length === 0)
    await second.respond('q', 'late')
    await settle()
    expect(agent.of('q')).toHaveLength(1)
  })

  it.each(TRANSPORTS)(
    'is shown though it has the id of one that another page has answered, over %s',
    async (_, connect) => {
      const found = scene({ authorize: () => 'ada' })
      const [first, second] = [connect(found).user, connect(found).user]
      const session = await first.start()
      await second.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await second.send({ id: 'load', method: 'session/load', params: { sessionId: session } })
      await second.receives(isResponseTo('load'))
      const agent = agentOf(found)
      const isQuestion = ({ id, method }: Message) => id === 0 && method !== undefined
      agent.requestPermission(session, 0)
      await second.receives(isQuestion)
      await first.receives(isQuestion)
      await first.send({ id: 0, result: 'first' })
      await second.receives(({ method }) => method === '$/cancel_request')
      agent.requestPermission(session, 0)
      await second.receives(isQuestion, 2)
      await second.send({ id: 0, result: 'second' })
      expect((await agent.receives(0, 2)).result).toBe('second')
    },
  )

  it('is withdrawn when another page deletes the session', async () => {
    const { agent, first, second } = await together()
    agent.requestPermission(first.session, 'q')
    await until(() => first.pendingRequests.length === 1)
    await second.send('session/delete')
    agent.respond(await agent.receives('session/delete'))
    await until(() => first.pendingRequests.length === 0)
  })

  it('is refused only when nobody is left who could answer', async () => {
    const { agent, first, second } = await together()
    agent.requestPermission(first.session, 'q')
    await until(() => second.pendingRequests.length === 1)
    await second.respond('q')
    await settle()
    expect(agent.of('q')).toEqual([])
    await first.connection.close()
    expect((await agent.receives('q')).error).toMatchObject({ code: -32601 })
  })

  it('about a request goes to the page that has sent it, and names its id', async () => {
    const { agent, first, second } = await twoPages()
    const [one, two] = [await first.connection.get(), await second.connection.get()]
    const login = await second.connection.post({ id: 'login', method: 'authenticate', params: {} })
    expect(login).toBe(202)
    const asked = await agent.receives('authenticate')
    agent.send({ id: 'e', method: 'elicitation/create', params: { requestId: asked.id } })
    await two.until(({ messages }) => messages.length === 1)
    expect(two.messages[0]).toMatchObject({ id: 'e', params: { requestId: 'login' } })
    await second.connection.post({ id: 'e', error: { code: -32601, message: 'no' } })
    await agent.receives('e')
    expect(one.messages.map(idOf)).not.toContain('e')
  })
})

describe('a page that leaves', () => {
  it('closes the session for itself alone while another one is there', async () => {
    const { agent, first, second } = await together()
    const close = await second.send('session/close')
    await until(() => second.responseTo(close) !== undefined)
    expect(agent.of('session/close')).toEqual([])
    agent.chunk(first.session, 'still here')
    await until(() => first.text === 'still here')
    expect(second.text).toBe('[hello]')
    await first.send('session/close')
    await agent.receives('session/close')
  })

  it('cancels nothing, whether it says so or not, until nobody was there for `maxUnattendedMs`', async () => {
    const clock = fakeClock()
    const { found, agent, first, second } = await together({ agentGraceMs: 1000, maxUnattendedMs: 300_000 })
    await first.connection.close()
    second.vanish()
    await settle()
    await clock.pass(299_000)
    expect([agent.of('session/cancel'), agent.closed]).toEqual([[], false])
    const third = await Tab.open(found, ADA)
    await third.load(first.session)
    await until(() => third.text === '[hello]')
    await clock.pass(3_000_000)
    expect(agent.of('session/cancel')).toEqual([])
    third.vanish()
    await settle()
    await clock.pass(300_000)
    await until(() => agent.closed)
    expect(agent.of('session/cancel')).toHaveLength(1)
    expect(found.agents).toHaveLength(1)
  })

  it('leaves no agent behind whose output ends while nobody is there', async () => {
    const { agent, close } = await scene(BY_NAME).initialize(ADA)
    await close()
    agent.exit()
    await until(() => agent.closed)
  })

  it('ends the agent at once without `agentGraceMs`, but not before it has come', async () => {
    const found = scene({ ...BY_NAME, agentGraceMs: 0 })
    const line = await found.initialize(ADA)
    await settle()
    const own = await line.get()
    expect(line.agent.closed).toBe(false)
    own.disconnect()
    await until(() => line.agent.closed)
  })

  it('takes the turn with it, after its grace, if its owner has no name', async () => {
    const clock = fakeClock()
    const found = scene({ sessionGraceMs: 1000 })
    const tab = await Tab.withNewSession(found)
    await tab.prompt('hello')
    tab.vanish()
    await settle()
    await clock.pass(1000)
    expect(agentOf(found).of('session/cancel')).toHaveLength(1)
  })
})

describe('what belongs to one owner', () => {
  it('reaches no other, also with ids that were guessed', async () => {
    const { found, agent, first } = await twoPages()
    agent.requestPermission(first.session, 'q')
    await until(() => first.pendingRequests.length === 1)
    const eve = await Tab.open(found, EVE)
    const load = await eve.load(first.session)
    await eve.respond('q', 'yes')
    await eve.cancel()
    await eve.prompt('mine')
    const evesAgent = found.agents[1] as MockAgent
    await evesAgent.receives('session/load')
    await settle()
    expect([eve.messages, eve.responseTo(load)]).toEqual([[], undefined])
    expect([agent.of('q'), agent.of('session/cancel'), agent.of('session/prompt').length]).toEqual([
      [],
      [],
      1,
    ])
  })
})
