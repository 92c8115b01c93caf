import { describe, expect, it } from 'vitest'
import { type Message, MockAgent } from '../../../support/acp/agent.ts'
import { JSON_HEADERS, prompt, scene } from '../../../support/acp/bridge.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until, within } from '../../../support/until.ts'

/** A session with a running turn. */
async function turn(options = {}, createAgent?: () => MockAgent) {
  const found = scene(options, createAgent)
  const connection = await found.initialize()
  const started = await connection.newSession()
  await connection.post(prompt(started.session))
  return { ...found, ...connection, ...started }
}

describe('a turn', () => {
  it('continues while its client is disconnected', async () => {
    const { agent, session, stream, get } = await turn()
    stream.disconnect()
    await settle()
    agent.chunk(session, 'into the gap')
    await settle()
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.chunks).toEqual(['into the gap'])
    expect(agent.of('session/cancel')).toEqual([])
  })

  it("is canceled once when its session's grace period ends", async () => {
    const clock = fakeClock()
    const { agent, session, stream, diagnostics, bridge, get } = await turn({ sessionGraceMs: 1000 })
    stream.disconnect()
    await settle()
    await clock.pass(999)
    expect(agent.of('session/cancel')).toEqual([])
    await clock.pass(1)
    expect(agent.of('session/cancel')).toMatchObject([{ params: { sessionId: session } }])
    expect(bridge.stats().sessions).toBe(0)
    await clock.pass(10_000)
    expect(agent.of('session/cancel')).toHaveLength(1)
    const reported = diagnostics.map(({ type }) => type).filter((type) => type.startsWith('session_'))
    expect(reported).toEqual(['session_expired', 'session_closed'])
    expect((await get(session, 1)).status).toBe(409)
  })

  it('has the whole grace period again after each disconnect', async () => {
    const clock = fakeClock()
    const { agent, session, stream, get } = await turn({ sessionGraceMs: 1000 })
    stream.disconnect()
    await settle()
    await clock.pass(900)
    const again = await get(session, 0)
    await clock.pass(5000)
    again.disconnect()
    await settle()
    await clock.pass(900)
    expect(agent.of('session/cancel')).toEqual([])
    await clock.pass(100)
    expect(agent.of('session/cancel')).toHaveLength(1)
  })

  it('is canceled by `session/cancel`, which ends no stream', async () => {
    const { agent, session, stream, post } = await turn()
    expect(await post({ method: 'session/cancel', params: { sessionId: session } })).toBe(202)
    agent.respond({ id: 1 }, { stopReason: 'cancelled' })
    await stream.until(({ log }) => log.includes('response 1'))
    expect([agent.of('session/cancel').length, stream.ended]).toEqual([1, false])
  })

  it('is canceled when its connection is deleted, and the agent is closed', async () => {
    const { agent, stream, own, close, bridge } = await turn()
    expect(await close()).toBe(202)
    expect(await close()).toBe(404)
    await until(() => agent.closed)
    expect(agent.of('session/cancel')).toHaveLength(1)
    await until(() => stream.ended && own.ended)
    expect(own.messages.at(-1)).toMatchObject({ params: { code: 'gone' } })
    expect(bridge.stats()).toEqual({ connections: 0, sessions: 0, streams: 0, pending: 0 })
  })

  it('is not canceled once its prompt has a response', async () => {
    const { agent, stream, close } = await turn()
    agent.respond({ id: 1 }, { stopReason: 'end_turn' })
    await stream.until(({ log }) => log.includes('response 1'))
    await close()
    await until(() => agent.closed)
    expect(agent.of('session/cancel')).toEqual([])
  })
})

describe('a turn of protocol version 2', () => {
  type Step = 'accepts' | 'rejects' | 'running' | 'requires_action' | 'idle'

  it.each<[boolean, Step[]]>([
    [true, []],
    [true, ['accepts']],
    [true, ['accepts', 'running']],
    [true, ['running', 'accepts']],
    [true, ['accepts', 'running', 'requires_action']],
    [true, ['accepts', 'idle', 'running']],
    [false, ['accepts', 'running', 'idle']],
    [false, ['running', 'idle', 'accepts']],
    [false, ['rejects']],
  ])('is canceled with its session: %s, after the steps %j', async (isCanceled, steps) => {
    const { agent, stream, session, close } = await turn({}, () => new MockAgent({ protocolVersion: 2 }))
    for (const one of steps) {
      if (one === 'accepts') agent.respond({ id: 1 }, { messageId: 'm1' })
      else if (one === 'rejects') agent.send({ id: 1, error: { code: -32000, message: 'no' } })
      else {
        const update = { sessionUpdate: 'state_update', state: one }
        agent.send({ method: 'session/update', params: { sessionId: session, update } })
      }
    }
    await stream.until(({ messages }) => messages.length === steps.length)
    await close()
    await until(() => agent.closed)
    expect(agent.of('session/cancel')).toHaveLength(isCanceled ? 1 : 0)
  })
})

describe('a session that has expired', () => {
  it('is not revived by late messages from the agent', async () => {
    const clock = fakeClock()
    const { agent, session, stream, get, bridge } = await turn({ sessionGraceMs: 1000 })
    stream.disconnect()
    await settle()
    await clock.pass(1000)
    agent.chunk(session, 'late')
    agent.requestPermission(session, 'p1')
    agent.respond({ id: 1 }, { stopReason: 'cancelled' })
    expect((await agent.receives('p1')).result).toEqual({ outcome: { outcome: 'cancelled' } })
    expect(bridge.stats().sessions).toBe(0)
    expect((await get(session, 0)).status).toBe(409)
  })

  it('restarts when a client loads it', async () => {
    const clock = fakeClock()
    const { agent, session, stream, get, post } = await turn({ sessionGraceMs: 1000 })
    stream.disconnect()
    await settle()
    await clock.pass(1000)
    await post({ id: 2, method: 'session/load', params: { sessionId: session } })
    const again = await get(session)
    expect(again.status).toBe(200)
    agent.chunk(session, 'loaded')
    await again.until(({ chunks }) => chunks.length > 0)
  })
})

describe('a session that its client has closed', () => {
  /** The agent has responded to `session/close`. */
  async function closed(options = {}) {
    const found = await turn(options)
    const { agent, session, stream, post } = found
    await post({ id: 2, method: 'session/close', params: { sessionId: session } })
    agent.chunk(session, 'last output')
    agent.respond({ id: 2 }, {})
    await stream.until(({ log }) => log.includes('response 2'))
    return found
  }

  it.each(['session/close', 'session/delete'])('keeps its stream after %s', async (method) => {
    const { agent, session, stream, post, get } = await turn({ limits: { maxSessions: 1 } })
    await post({ id: 2, method, params: { sessionId: session } })
    agent.respond({ id: 2 }, {})
    await stream.until(({ log }) => log.includes('response 2'))
    // A client that loads it again uses the same stream, whose slot is then taken again.
    await post({ id: 3, method: 'session/load', params: { sessionId: session } })
    expect((await get('another')).status).toBe(409)
    agent.chunk(session, 'loaded')
    await stream.until(({ chunks }) => chunks.includes('loaded'))
    expect(stream.ended).toBe(false)
  })

  it('retains the response for a client that missed it', async () => {
    const { session, stream, get } = await closed()
    expect(stream.logWithoutCursors).toEqual(['1 session/update', 'response 2'])
    stream.disconnect()
    const again = await get(session, 0)
    await again.until(({ log }) => log.includes('response 2'))
  })

  it('ends after its grace period, without reporting an expiry or canceling a turn', async () => {
    const clock = fakeClock()
    const { agent, stream, bridge, diagnostics } = await closed({ sessionGraceMs: 1000 })
    stream.disconnect()
    await settle()
    await clock.pass(1000)
    expect(bridge.stats().sessions).toBe(0)
    const reported = diagnostics.filter(({ type }) => type.startsWith('session_'))
    expect(reported).toEqual([{ type: 'session_closed', connectionId: expect.any(String), sessionId: 's1' }])
    expect(agent.of('session/cancel')).toEqual([])
  })

  it('makes room for another one', async () => {
    const { stream, newSession, bridge } = await closed({ limits: { maxSessions: 1 } })
    const next = await newSession()
    expect(next.stream.status).toBe(200)
    await until(() => stream.ended)
    expect(stream.messages.at(-1)).toMatchObject({ params: { code: 'gone' } })
    expect(bridge.stats().sessions).toBe(1)
  })

  it('makes room for another one without ending a connection that only its sessions keep open', async () => {
    const clock = fakeClock()
    const { own, get, bridge } = await closed({ limits: { maxSessions: 1 }, connectionGraceMs: 1000 })
    own.disconnect()
    await settle()
    await clock.pass(1000)
    expect((await get('next')).status).toBe(200)
    expect(bridge.stats()).toMatchObject({ connections: 1, sessions: 1 })
  })

  it('stays open if the agent fails to close it', async () => {
    const { agent, session, stream, post, get } = await turn({ limits: { maxSessions: 1 } })
    await post({ id: 2, method: 'session/close', params: { sessionId: session } })
    agent.send({ id: 2, error: { code: -32000, message: 'no' } })
    await stream.until(({ log }) => log.includes('response 2'))
    expect((await get('another')).status).toBe(409)
    agent.chunk(session, 'still here')
    await stream.until(({ chunks }) => chunks.length > 0)
  })
})

describe('a session whose stream no client has opened yet', () => {
  it('ends after its grace period, unless a client opens it in time', async () => {
    const clock = fakeClock()
    const { initialize, bridge } = scene({ sessionGraceMs: 1000 })
    const { agent, get } = await initialize()
    await get()
    agent.chunk('left', 'x')
    agent.chunk('taken', 'y')
    await until(() => bridge.stats().sessions === 2)
    await clock.pass(999)
    const taken = await get('taken', 0)
    await clock.pass(60_000)
    expect(bridge.stats()).toMatchObject({ connections: 1, sessions: 1, streams: 2 })
    expect(taken.chunks).toEqual(['y'])
    expect((await get('left', 0)).status).toBe(409)
  })

  it("has its connection's grace period if its own is 0", async () => {
    const clock = fakeClock()
    const { initialize, bridge } = scene({ sessionGraceMs: 0, connectionGraceMs: 1000 })
    const { agent, get } = await initialize()
    await get()
    agent.chunk('early', 'x')
    await until(() => bridge.stats().sessions === 1)
    await clock.pass(999)
    const early = await get('early', 0)
    await early.until(({ chunks }) => chunks.length === 1)
    early.disconnect()
    await until(() => bridge.stats().sessions === 0)
  })
})

describe('a connection', () => {
  it('ends after its grace period if its GET never arrives', async () => {
    const clock = fakeClock()
    const { initialize, bridge, diagnostics } = scene({ connectionGraceMs: 1000 })
    const { agent, post } = await initialize()
    await clock.pass(999)
    expect(bridge.stats().connections).toBe(1)
    await clock.pass(1)
    expect(bridge.stats().connections).toBe(0)
    expect(diagnostics.at(-1)).toMatchObject({ type: 'connection_closed', reason: 'expired' })
    await until(() => agent.closed)
    expect(await post({ method: '_x' })).toBe(404)
  })

  it("ends after its sessions' grace period if its client disconnects before it opens their streams", async () => {
    const clock = fakeClock()
    const found = scene({ connectionGraceMs: 1000, sessionGraceMs: 2000 })
    const { agent, get, post } = await found.initialize()
    const own = await get()
    await post({ id: 'n', method: 'session/new', params: {} })
    await own.until(({ messages }) => messages.length === 1)
    await post({ id: 'p', method: 'session/prompt', params: { sessionId: 's1' } })
    agent.requestPermission('s1', 'q')
    await agent.receives('session/prompt')
    own.disconnect()
    await settle()
    await clock.pass(1999)
    expect(found.bridge.stats()).toMatchObject({ connections: 1, sessions: 1 })
    await clock.pass(1)
    expect(found.bridge.stats()).toMatchObject({ connections: 0, sessions: 0, pending: 0 })
    await until(() => agent.closed)
    expect(agent.of('session/cancel')).toHaveLength(1)
    expect(agent.of('q')).toMatchObject([{ result: { outcome: { outcome: 'cancelled' } } }])
    const ends = found.diagnostics.map(({ type }) => type).filter((type) => /expired|closed/.test(type))
    expect(ends).toEqual(['session_expired', 'session_closed', 'connection_closed'])
    expect(clock.timers).toBe(0)
  })

  it('starts its grace period with the response to `initialize`, however long the agent takes', async () => {
    const clock = fakeClock()
    const agent = new MockAgent({ responds: false })
    const { initialize, bridge } = scene({ connectionGraceMs: 1000 }, () => agent)
    const responded = initialize()
    const request = await agent.receives('initialize')
    await clock.pass(60_000)
    agent.respond(request, { protocolVersion: 1 })
    await responded
    await clock.pass(999)
    expect(bridge.stats().connections).toBe(1)
    await clock.pass(1)
    expect(bridge.stats().connections).toBe(0)
  })

  it('stays open if its stream reconnects in time', async () => {
    const clock = fakeClock()
    const { initialize, bridge } = scene({ connectionGraceMs: 1000 })
    const { get } = await initialize()
    const own = await get()
    own.disconnect()
    await settle()
    await clock.pass(900)
    await get()
    await clock.pass(60_000)
    expect(bridge.stats()).toMatchObject({ connections: 1, streams: 1 })
  })

  it('stays open if its stream reconnects after the grace period, while a session has kept it open', async () => {
    const clock = fakeClock()
    const { own, stream, get, bridge } = await turn({ connectionGraceMs: 1000, sessionGraceMs: 1000 })
    own.disconnect()
    await settle()
    await clock.pass(2000)
    await get()
    stream.disconnect()
    await settle()
    await clock.pass(2000)
    expect(bridge.stats()).toMatchObject({ connections: 1, sessions: 0, streams: 1 })
  })

  it('does not shorten the grace period of a session', async () => {
    const clock = fakeClock()
    const { own, stream, session, get, bridge, agent } = await turn({
      connectionGraceMs: 50,
      sessionGraceMs: 200,
    })
    own.disconnect()
    await settle()
    await clock.pass(10)
    stream.disconnect()
    await settle()
    await clock.pass(140)
    const again = await get(session, 0)
    expect(again.status).toBe(200)
    expect(agent.of('session/cancel')).toEqual([])
    await clock.pass(10_000)
    expect(bridge.stats().connections).toBe(1)
    again.disconnect()
    await settle()
    await clock.pass(200)
    expect(bridge.stats().connections).toBe(0)
    expect(agent.of('session/cancel')).toHaveLength(1)
  })

  it('keeps its own stream, even if its sessions expire', async () => {
    const clock = fakeClock()
    const { own, stream } = await turn({ connectionGraceMs: 10, sessionGraceMs: 10 })
    stream.disconnect()
    await settle()
    await clock.pass(3_600_000)
    expect(own.ended).toBe(false)
  })

  it("responds to a session's GET with 200 or 409, in any state of the session", async () => {
    const clock = fakeClock()
    const { session, stream, post, agent, get } = await turn({
      sessionGraceMs: 1000,
      limits: { maxSessions: 2 },
    })
    const statuses = async () => [
      (await get('another')).status,
      (await get(session)).status,
      (await get(session, 1)).status,
      (await get('a third')).status,
      (await get('a third', 3)).status,
    ]
    const seen = [...(await statuses())]
    stream.disconnect()
    await post({ id: 9, method: 'session/close', params: { sessionId: session } })
    agent.respond({ id: 9 }, {})
    await settle()
    seen.push(...(await statuses()))
    await clock.pass(2000)
    seen.push(...(await statuses()))
    expect(seen.filter((status) => status !== 200 && status !== 409)).toEqual([])
  })
})

describe('a connection whose agent is gone', () => {
  it('lets its client fetch what is left, then ends', async () => {
    const clock = fakeClock()
    const { agent, session, stream, own, get, post, bridge } = await turn({
      connectionGraceMs: 1000,
      sessionGraceMs: 1000,
    })
    stream.disconnect()
    await settle()
    agent.chunk(session, 'last output')
    agent.exit()
    await own.until(({ ended }) => ended)
    expect(own.messages.at(-1)).toMatchObject({ params: { code: 'gone' } })
    expect(await post(prompt(session, 2))).toBe(409)
    expect(await post({ method: 'session/cancel', params: { sessionId: session } })).toBe(202)
    expect(await post({ id: 'q', result: {} })).toBe(202)
    for (const cursor of [undefined, 0]) expect((await get('another', cursor)).status).toBe(409)
    const again = await get(session, 0)
    await again.until(({ ended }) => ended)
    expect(again.logWithoutCursors).toEqual([
      '1 session/update',
      ': replay_complete',
      'response 1',
      '_resumable_bus/stream_error',
    ])
    expect(again.messages[1]).toMatchObject({ id: 1, error: { message: 'the agent is no longer running' } })
    await clock.pass(3000)
    expect(bridge.stats().connections).toBe(0)
  })

  describe('because it no longer accepts input', () => {
    const broken = () =>
      new MockAgent({
        write({ method }: Message) {
          if (method === '_x') throw new Error('EPIPE')
        },
      })

    it('ends as if the agent had exited', async () => {
      const clock = fakeClock()
      const { initialize, bridge, diagnostics } = scene({ connectionGraceMs: 1000 }, broken)
      const { get, post } = await initialize()
      const own = await get()
      expect(await post({ id: 1, method: '_asked before' })).toBe(202)
      expect(await post({ id: 2, method: '_x' })).toBe(409)
      expect(await post({ method: '_note' })).toBe(202)
      await clock.pass(1000)
      await own.until(({ ended }) => ended)
      expect(own.messages).toMatchObject([
        { id: 1, error: { message: 'the agent is no longer running' } },
        { params: { code: 'gone' } },
      ])
      await settle()
      await clock.pass(1000)
      expect(bridge.stats().connections).toBe(0)
      expect(diagnostics.at(-1)).toMatchObject({ type: 'connection_closed', reason: 'agent_gone' })
    })

    it("delivers the agent's remaining output, until it falls silent", async () => {
      const clock = fakeClock()
      const { agent, get, post } = await scene({}, broken).initialize()
      const own = await get()
      expect(await post({ id: 1, method: '_x' })).toBe(409)
      for (const n of [1, 2, 3, 4, 5]) {
        await clock.pass(400)
        agent.send({ method: '_word', params: { n } })
        await own.until(({ messages }) => messages.length === n)
      }
      expect(own.ended).toBe(false)
      await clock.pass(1000)
      await own.until(({ ended }) => ended)
      expect(own.messages.filter(({ method }) => method === '_word')).toHaveLength(5)
    })
  })
})

describe('the bridge', () => {
  it('ends every stream cleanly when it is closed, and accepts no more connections', async () => {
    const { agent, own, stream, bridge, request } = await turn()
    await bridge.close()
    await until(() => own.ended && stream.ended && agent.closed)
    expect(own.messages.at(-1)).toMatchObject({
      method: '_resumable_bus/stream_error',
      params: { code: 'bridge_closed' },
    })
    const body = JSON.stringify({ jsonrpc: '2.0', id: 0, method: 'initialize' })
    expect((await request('POST', JSON_HEADERS, body)).status).toBe(503)
  })

  it('closes even if an agent does not read, and responds to the POSTs that wait for it', async () => {
    const { bridge, initialize } = scene({}, () => new MockAgent({ write: () => new Promise(() => {}) }))
    const { agent, post } = await initialize()
    const posted = post({ id: 1, method: '_x' })
    await agent.receives('_x')
    await bridge.close()
    expect(await within(posted, 'the response to the POST')).toBe(502)
    expect(await post({ id: 1, method: '_x' })).toBe(404)
  })

  it('ignores what `onDiagnostic` throws', async () => {
    const { initialize } = scene({
      onDiagnostic() {
        throw new Error('mine')
      },
    })
    await (await initialize()).newSession()
  })

  it('leaves no timer behind', async () => {
    const clock = fakeClock()
    const { own, stream, bridge } = await turn({ permissionTimeoutMs: 1000 })
    await bridge.close()
    await until(() => own.ended && stream.ended)
    await clock.pass(1000)
    expect(clock.timers).toBe(0)
  })
})
