import { describe, expect, it } from 'vitest'
import { permission, update } from '../../../support/acp/agent.ts'
import { prompt, scene } from '../../../support/acp/bridge.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'

describe('the stream of a session', () => {
  it('has event IDs on notifications and agent requests, and none on responses', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { session, stream } = await newSession()
    expect(await post(prompt(session))).toBe(202)
    agent.chunk(session, 'a')
    agent.requestPermission(session, 'p1')
    agent.respond({ id: 1 }, { stopReason: 'end_turn' })
    await stream.until(({ log }) => log.includes('cursor 3'))
    expect(stream.logWithoutCursors).toEqual([
      '1 session/update',
      '2 session/request_permission',
      'response 1',
    ])
    expect(stream.cursor).toMatch(/^[\w-]+:3$/)
  })

  it('delivers messages unchanged', async () => {
    const { agent, newSession } = await scene().initialize()
    const { session, stream } = await newSession()
    const odd = { method: '_x/y', params: { sessionId: session, text: 'ä\u2028€', deep: [null, { id: 7 }] } }
    agent.send(odd)
    await stream.until(({ messages }) => messages.length > 0)
    expect(stream.messages).toEqual([{ jsonrpc: '2.0', ...odd }])
  })

  it('delivers what the agent sent before any client opened it', async () => {
    const { agent, get } = await scene().initialize()
    agent.chunk('early', 'first')
    await settle()
    const stream = await get('early')
    await stream.until(({ chunks }) => chunks.length > 0)
    expect(stream.logWithoutCursors).toEqual(['1 session/update'])
  })

  it('ends cleanly, with a reason, when a newer GET replaces it', async () => {
    const { agent, newSession, get } = await scene().initialize()
    const { session, stream } = await newSession()
    const newer = await get(session)
    await stream.until(({ ended }) => ended)
    expect(stream.messages).toEqual([
      {
        jsonrpc: '2.0',
        method: '_resumable_bus/stream_error',
        params: { error: 'session_taken_over', code: 'session_taken_over' },
      },
    ])
    agent.chunk(session, '1')
    await newer.until(({ chunks }) => chunks.length > 0)
  })

  it('lets a resuming client reconnect, however many of its delayed GETs replace it', async () => {
    const { newSession, get } = await scene().initialize()
    const { session } = await newSession()
    let current = await get(session, 0)
    for (let times = 0; times < 5; times++) {
      const replaced = current
      current = await get(session, 0)
      await replaced.until(({ ended }) => ended)
      expect(replaced.messages).toEqual([])
    }
  })

  it('starts for an unknown session, unless the GET has a cursor: 409', async () => {
    const { agent, get } = await scene().initialize()
    const stream = await get('mine')
    expect(stream.status).toBe(200)
    agent.chunk('mine', 'hello')
    await stream.until(({ chunks }) => chunks.length > 0)
    expect((await get('another', 'abc:7')).status).toBe(409)
  })

  it('gets a comment every `heartbeatMs` while the agent is silent', async () => {
    const clock = fakeClock()
    const { newSession } = await scene({ heartbeatMs: 1000 }).initialize()
    const { stream } = await newSession()
    await clock.pass(3500)
    await until(() => stream.log.filter((one) => one === ': heartbeat').length === 3)
    expect(stream.messages).toEqual([])
  })
})

describe('a client that reconnects', () => {
  it('gets each message after its cursor once, then a comment, then live messages', async () => {
    const { agent, newSession, get } = await scene().initialize()
    const { session, stream } = await newSession()
    for (const text of ['1', '2', '3']) agent.chunk(session, text)
    await stream.until(({ chunks }) => chunks.length === 3)
    stream.disconnect()
    agent.chunk(session, '4')
    await settle()
    const again = await (await get(session, stream.cursor?.replace(/3$/, '1'))).untilReplayed()
    agent.chunk(session, '5')
    await again.until(({ chunks }) => chunks.at(-1) === '5')
    expect(again.logWithoutCursors).toEqual([
      ...['2', '3', '4'].map((id) => `${id} session/update`),
      ': replay_complete',
      '5 session/update',
    ])
    expect(again.chunks).toEqual(['2', '3', '4', '5'])
  })

  it('may leave the epoch out of its cursor', async () => {
    const { agent, newSession, get } = await scene().initialize()
    const { session } = await newSession()
    agent.chunk(session, '1')
    agent.chunk(session, '2')
    await settle()
    const again = await get(session, 1)
    await again.until(({ chunks }) => chunks.length > 0)
    expect(again.chunks).toEqual(['2'])
  })

  it('without a cursor resumes after the last message sent', async () => {
    const { agent, newSession, get } = await scene().initialize()
    const { session, stream } = await newSession()
    agent.chunk(session, '1')
    await stream.until(({ chunks }) => chunks.length === 1)
    stream.disconnect()
    await settle()
    agent.chunk(session, '2')
    agent.chunk(session, '3')
    const again = await get(session)
    await again.until(({ chunks }) => chunks.length === 2)
    expect(again.logWithoutCursors).toEqual(['2 session/update', '3 session/update'])
  })

  it.each([
    ['not again if it has received it', (cursor: string) => cursor, 0],
    ['again if it has missed it', () => 0, 1],
    ['again if its cursor is from another stream', () => 'other:1', 1],
  ])('gets a pending request after a gap %s', async (_, cursorFor, count) => {
    const { agent, newSession, get } = await scene({ ringSize: 2 }).initialize()
    const { session, stream } = await newSession()
    agent.send({ id: 7, method: 'session/request_permission', params: { sessionId: session } })
    await stream.until(({ messages }) => messages.length > 0)
    stream.disconnect()
    for (const text of ['1', '2', '3']) agent.chunk(session, text)
    await settle()
    const again = await (await get(session, cursorFor(`${stream.cursor}`))).untilReplayed()
    agent.chunk(session, 'live')
    await again.until(({ chunks }) => chunks.includes('live'))
    expect(again.messages.filter(({ id }) => id === 7)).toHaveLength(count)
  })

  it('is told once, by a notification that names the session, what the ring has evicted', async () => {
    const { agent, newSession, get } = await scene({ ringSize: 2 }).initialize()
    const { session, stream } = await newSession()
    stream.disconnect()
    for (const text of ['1', '2', '3', '4']) agent.chunk(session, text)
    await settle()
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.logWithoutCursors).toEqual([
      '_resumable_bus/state_resync_required',
      '3 session/update',
      '4 session/update',
      ': replay_complete',
    ])
    expect(again.messages[0]).toMatchObject({
      jsonrpc: '2.0',
      params: { sessionId: session, reason: 'ring_evicted', lastDeliveredId: 0, earliestAvailableId: 3 },
    })
  })

  it('with an invalid cursor gets live messages only, and is told so', async () => {
    const { initialize, diagnostics } = scene()
    const { agent, newSession, get } = await initialize()
    const { session, stream } = await newSession()
    agent.chunk(session, 'before')
    await stream.until(({ chunks }) => chunks.length > 0)
    const again = await get(session, '99999999999999999999')
    expect(again.status).toBe(200)
    agent.chunk(session, 'after')
    await again.until(({ chunks }) => chunks.length > 0)
    expect(again.logWithoutCursors).toEqual(['_resumable_bus/state_resync_required', '2 session/update'])
    expect(again.messages[0].params).toMatchObject({ sessionId: session, reason: 'invalid_cursor' })
    expect(diagnostics).toContainEqual(
      expect.objectContaining({ type: 'invalid_last_event_id', sessionId: session }),
    )
  })

  it('gets a response after all earlier messages, and again until its cursor acknowledges it', async () => {
    const { agent, newSession, get, post } = await scene().initialize()
    const { session, stream } = await newSession()
    await post(prompt(session))
    agent.chunk(session, '1')
    await stream.until(({ chunks }) => chunks.length === 1)
    stream.disconnect()
    await settle()
    agent.chunk(session, '2')
    agent.respond({ id: 1 }, { stopReason: 'end_turn' })
    const second = await get(session, 0)
    await second.until(({ log }) => log.includes('response 1'))
    expect(second.logWithoutCursors.slice(0, 4)).toEqual([
      '1 session/update',
      '2 session/update',
      ': replay_complete',
      'response 1',
    ])
    // This client had not read the response when it reconnected.
    const third = await get(session, 1)
    await third.until(({ log }) => log.at(-1) !== 'cursor 0' && log.at(-1)?.startsWith('cursor') === true)
    expect(third.log.filter((one) => one === 'response 1')).toHaveLength(1)
    // The last cursor is after the response, and so acknowledges it.
    third.disconnect()
    const fourth = await (await get(session, third.cursor)).untilReplayed()
    agent.chunk(session, '3')
    await fourth.until(({ chunks }) => chunks.length > 0)
    expect(fourth.log).not.toContain('response 1')
  })

  it('eventually gets everything, even if each GET is interrupted before it is read', async () => {
    const { agent, newSession, get } = await scene().initialize()
    const { session, stream } = await newSession()
    stream.disconnect()
    for (let n = 1; n <= 20; n++) {
      agent.chunk(session, `${n}`)
      const one = await get(session, 0)
      if (n % 2 === 0) one.disconnect()
    }
    const last = await (await get(session, 0)).untilReplayed()
    expect(last.chunks).toEqual(Array.from({ length: 20 }, (_, n) => `${n + 1}`))
  })
})

// With a bound, the ring keeps JSON instead of messages.
describe.each([4096, Infinity])('a replay with `maxRingBytes: %d`', (maxRingBytes) => {
  const limits = { maxRingBytes }

  it('delivers messages unchanged, however often', async () => {
    const { agent, newSession, get } = await scene({ limits }).initialize()
    const { session, stream } = await newSession()
    agent.chunk(session, 'één')
    agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.length === 2)
    stream.disconnect()
    await settle()
    agent.chunk(session, '“two”')
    for (const cursor of [0, 0, 0]) {
      const again = await (await get(session, cursor)).untilReplayed()
      expect(again.messages).toEqual([
        { jsonrpc: '2.0', method: 'session/update', params: update(session, 'één') },
        { jsonrpc: '2.0', id: 'p1', method: 'session/request_permission', params: permission(session) },
        { jsonrpc: '2.0', method: 'session/update', params: update(session, '“two”') },
      ])
    }
  })

  it('leaves out the one message that cannot be serialized, as does the live stream', async () => {
    const { agent, newSession, get } = await scene({ limits }).initialize()
    const { session, stream } = await newSession()
    const big = { sessionId: session, update: { ...update(session, '').update, n: 1n } }
    agent.chunk(session, 'before')
    agent.send({ method: 'session/update', params: big })
    agent.chunk(session, 'after')
    await stream.until(({ chunks }) => chunks.includes('after'))
    expect(stream.chunks.filter((text) => text !== '')).toEqual(['before', 'after'])
    stream.disconnect()
    await settle()
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.chunks).toEqual(['before', 'after'])
  })
})

describe("a connection's own stream", () => {
  it('carries the responses to requests without a session, and to `session/load`', async () => {
    const { agent, get, post } = await scene().initialize()
    const own = await get()
    await post({ id: 1, method: 'session/list', params: {} })
    await post({ id: 2, method: 'session/load', params: { sessionId: 'old' } })
    agent.respond({ id: 1 }, {})
    agent.respond({ id: 2 }, {})
    await own.until(({ log }) => log.includes('response 2'))
    expect(own.log.filter((one) => one.startsWith('response'))).toEqual(['response 1', 'response 2'])
  })

  it('carries agent messages without a session, and resumes', async () => {
    const { agent, get } = await scene().initialize()
    const own = await get(undefined, 0)
    agent.send({ method: '_hello', params: {} })
    await own.until(({ messages }) => messages.length > 0)
    own.disconnect()
    agent.send({ method: '_again', params: {} })
    const again = await (await get(undefined, own.cursor)).untilReplayed()
    expect(again.logWithoutCursors).toEqual(['2 _again', ': replay_complete'])
  })

  it('retains what the agent sends before the first GET', async () => {
    const { agent, get } = await scene().initialize()
    agent.send({ method: '_hello', params: {} })
    await settle()
    const own = await get()
    await own.until(({ messages }) => messages.length > 0)
    expect(own.logWithoutCursors).toEqual(['1 _hello'])
  })

  it('drops a response to no request, but carries an error about a message that the agent could not parse', async () => {
    const { agent, get } = await scene().initialize()
    const own = await get()
    agent.respond({ id: 'nobody' }, {})
    agent.send({ id: null, error: { code: -32600, message: 'Invalid request' } })
    await own.until(({ messages }) => messages.length > 0)
    expect(own.messages).toMatchObject([{ id: null }])
  })
})

describe('a response', () => {
  it('arrives on the stream of its request', async () => {
    const { agent, newSession, post, get } = await scene().initialize()
    const { session, stream } = await newSession()
    const other = await get('other')
    await post(prompt('other', 'n'))
    await post(prompt(session, 1))
    await post(prompt(session, '1'))
    agent.respond({ id: '1' }, { stopReason: 'a string' })
    agent.respond({ id: 'n' }, {})
    agent.respond({ id: 1 }, { stopReason: 'a number' })
    await stream.until(({ messages }) => messages.length === 2)
    await other.until(({ messages }) => messages.length === 1)
    expect(stream.messages.map(({ result }) => result.stopReason)).toEqual(['a string', 'a number'])
  })

  it('that names a session starts its stream, before any client opens it', async () => {
    const { initialize, bridge } = scene()
    const { agent, post, get } = await initialize()
    await get()
    await post({ id: 1, method: 'session/new', params: {} })
    await agent.receives('session/new')
    await until(() => bridge.stats().sessions === 1)
  })
})

describe('a retried request', () => {
  it('is accepted and runs once. `7` and `"7"` are different IDs', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { session } = await newSession()
    for (const id of [7, 7, '7', 7]) expect(await post(prompt(session, id))).toBe(202)
    await settle()
    expect(agent.of('session/prompt').map(({ id }) => id)).toEqual([7, '7'])
  })

  it('is recognized after its response, until 256 others have followed', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { session } = await newSession()
    const call = async (id: number) => {
      await post(prompt(session, id))
      agent.respond({ id }, {})
    }
    await call(1000)
    for (let id = 1; id < 256; id++) await call(id)
    await call(1000)
    expect(agent.of('session/prompt').filter(({ id }) => id === 1000)).toHaveLength(1)
    await call(256)
    await call(1000)
    expect(agent.of('session/prompt').filter(({ id }) => id === 1000)).toHaveLength(2)
  })

  it('is recognized for as long as it is pending', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { session } = await newSession()
    await post(prompt(session, 'long'))
    for (let id = 1; id <= 256; id++) await post(prompt(session, id))
    await post(prompt(session, 'long'))
    expect(agent.of('session/prompt').filter(({ id }) => id === 'long')).toHaveLength(1)
  })
})

describe('two connections', () => {
  it('are independent, even with the same session IDs and request IDs', async () => {
    const { initialize } = scene()
    const connections = [await initialize(), await initialize()] as const
    const streams = [(await connections[0].newSession()).stream, (await connections[1].newSession()).stream]
    for (const [n, { agent, post }] of connections.entries()) {
      agent.chunk('s1', `of ${n}`)
      agent.requestPermission('s1', 'same')
      expect(await post(prompt('s1', 1))).toBe(202)
    }
    await until(() => streams.every(({ messages }) => messages.length === 2))
    expect(streams.map(({ chunks }) => chunks)).toEqual([['of 0'], ['of 1']])
    expect(connections.map(({ agent }) => agent.of('session/prompt').length)).toEqual([1, 1])
    await connections[1].post({ id: 'same', result: { outcome: { outcome: 'cancelled' } } }, 's1')
    await connections[1].agent.receives('same')
    await settle()
    expect(connections[0].agent.of('same')).toEqual([])
  })
})
