import { describe, expect, it } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { type Fate, isChunk, isResponseTo, prompt, reset } from '../../../support/acp/client.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'
import { deployVersion, isOwn, isResync, TRANSPORTS_AND_VERSIONS, VERSIONS } from './versioned-deployment.ts'

const [, overHttp] = TRANSPORTS[0] as (typeof TRANSPORTS)[number]

const chunk = (text: string) => ({
  sessionUpdate: 'agent_message_chunk',
  messageId: text.slice(0, 10),
  content: { type: 'text', text },
})
const state = (name: string) => ({ sessionUpdate: 'state_update', state: name })
const updatesIn = (messages: Message[]) => messages.filter(isChunk).map(({ params }) => params.update)

describe.each(TRANSPORTS)('over %s, reopening a version 2 session', (_, connect) => {
  it('reports the end of a turn that was missed, and no history', async () => {
    const clock = fakeClock()
    const { page, update } = deployVersion(connect, 2)
    const user = await page()
    await user.create()
    update(state('running'))
    await user.receives(isChunk)
    await user.outage(clock, () => {
      update(chunk('missed'))
      update(state('idle'))
      return settle()
    })
    await user.receives(isResync)
    expect(updatesIn(user.received)).toEqual([state('running'), state('idle')])
    expect(user.received.filter(isOwn('history'))).toEqual([])
  })

  it('requests no replay, even if the user opened the session with one', async () => {
    const { page, restart, openRequests } = deployVersion(connect, 2)
    const user = await page()
    await user.load()
    const seen = user.received.length
    await restart()
    await user.receives(isResync)
    expect(openRequests()).toMatchObject([{ method: 'session/resume' }])
    expect(openRequests()[0].params).toEqual({ sessionId: 's', cwd: '/' })
    expect(updatesIn(user.received.slice(seen))).toEqual([state('idle')])
  })
})

describe.each(TRANSPORTS_AND_VERSIONS)('over $transport in version $version', ({ connect, version }) => {
  it('reopening delivers the current values', async () => {
    const clock = fakeClock()
    const { page, update } = deployVersion(connect, version)
    const user = await page()
    await user.create()
    const title = { sessionUpdate: 'session_info_update', title: 'Plans' }
    await user.outage(clock, () => update(title))
    await user.receives(isResync)
    expect(updatesIn(user.received)).toContainEqual(title)
  })

  it('a pending prompt gets its response on the next connection', async () => {
    const clock = fakeClock()
    const { page, agent } = deployVersion(connect, version)
    const user = await page()
    await user.create()
    await user.send(prompt('s'))
    const pending = await agent().receives('session/prompt')
    await user.outage(clock)
    await user.receives(isResync)
    agent().respond(pending, { _meta: { done: true } })
    expect((await user.receives(isResponseTo(1))).result).toEqual({ _meta: { done: true } })
    expect(agent().of('session/prompt')).toHaveLength(1)
  })

  it('a prompt for a session that the client never opened fails with its connection', async () => {
    const { page, agent, restart } = deployVersion(connect, version)
    const user = await page()
    await user.send(prompt('s'))
    await agent().receives('session/prompt')
    await restart()
    expect((await user.receives(isResponseTo(1))).error.data.code).toBe('connection_lost')
  })

  it('the response that opens a session follows the whole history', async () => {
    const { page, update } = deployVersion(connect, version)
    const first = await page()
    await first.create()
    const texts = Array.from({ length: 50 }, (_, n) => `${n} `)
    for (const text of texts) update(chunk(text))
    await first.receives(isChunk, texts.length)
    const second = await page()
    const response = await second.load()
    const before = updatesIn(second.received.slice(0, second.received.indexOf(response)))
    expect(before.map(({ content }) => content?.text ?? '').join('')).toBe(texts.join(''))
    expect(second.received.at(-1)).toBe(response)
  })

  it('the stream fails if a restarted agent chooses another version', async () => {
    const { page, behavior, server, restart, openRequests } = deployVersion(connect, version)
    const user = await page()
    await user.create()
    behavior.version = version === 1 ? 2 : 1
    await restart()
    await until(() => user.outcome() !== undefined)
    expect(user.outcome()).toMatchObject({ name: 'AcpClientError', code: 'version_changed' })
    expect(openRequests()).toEqual([])
    expect(user.stream.sessions).toEqual(['s'])
    await until(() => server.bridge.stats().connections === 0)
  })
})

describe.each(VERSIONS)('over HTTP in version %i', (version) => {
  it('a message that is too large is reported once, however often the history is loaded', async () => {
    const { page, update } = deployVersion(overHttp, version)
    const user = await page({ maxBufferSize: 2000 })
    await user.create()
    update(chunk('x'.repeat(3000)))
    expect((await user.receives(isResync)).params.reason).toBe('too_large')
    for (let n = 0; n < 2; n++) expect(await user.load()).toHaveProperty('result')
    expect(user.received.filter(isResync)).toHaveLength(1)
  })

  it('a request whose 202 arrives after the loss of its connection fails', async () => {
    const { page, agent, restart } = deployVersion(overHttp, version)
    const user = await page()
    await user.create()
    const fate = user.http.fate as Fate
    user.http.fate = async (call, handle) => {
      const response = await fate(call, handle)
      if (call.body.method === '_slow') await user.receives(isResync)
      return response
    }
    void user.send({ id: 'slow', method: '_slow' })
    await agent().receives('_slow')
    await restart()
    expect((await user.receives(isResponseTo('slow'))).error.data.code).toBe('connection_lost')
    expect(agent().of('_slow')).toEqual([])
  })

  it('a prompt whose 202 was lost gets its response on the next connection', async () => {
    const clock = fakeClock()
    const { page, agent } = deployVersion(overHttp, version)
    const user = await page()
    await user.create()
    const fate = user.http.fate as Fate
    user.http.fate = async (call, handle) => {
      const response = await fate(call, handle)
      return call.body.method === 'session/prompt' && response.ok ? reset() : response
    }
    void user.send(prompt('s'))
    const pending = await agent().receives('session/prompt')
    user.loseMessages()
    await user.outage(clock)
    await user.receives(isResync)
    agent().respond(pending, { _meta: { done: true } })
    expect((await user.receives(isResponseTo(1))).result).toEqual({ _meta: { done: true } })
    expect(agent().of('session/prompt')).toHaveLength(1)
  })
})

it('reopening hides a replay_complete that the user did not ask for', async () => {
  const { page, update, behavior, restart } = deployVersion(overHttp, 2)
  const user = await page()
  await user.create()
  // This bridge would drop the agent's marker itself, so a notice is turned into one on its way to the client.
  const fate = user.http.fate as Fate
  user.http.fate = async (call, handle) => {
    const response = await fate(call, handle)
    if (call.method !== 'GET' || !response.body) return response
    const rewrite = new TransformStream<Uint8Array, Uint8Array>({
      transform: (bytes, output) =>
        output.enqueue(Buffer.from(`${Buffer.from(bytes)}`.replace('"notice"', '"replay_complete"'))),
    })
    return new Response(response.body.pipeThrough(rewrite), response)
  }
  behavior.onOpen = () => {
    update({ sessionUpdate: 'notice' })
    return false
  }
  await restart()
  await user.receives(isResync)
  expect(updatesIn(user.received)).toEqual([state('idle')])
})
