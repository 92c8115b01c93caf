import { describe, expect, it } from 'vitest'
import { scene } from '../../../support/acp/bridge.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle } from '../../../support/until.ts'

const CANCELLED = { outcome: { outcome: 'cancelled' } }
const CHOSEN = { outcome: { outcome: 'selected', optionId: 'yes' } }

describe('a permission request', () => {
  it('is replayed with the same IDs while it is pending', async () => {
    const { agent, newSession, get } = await scene().initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.length === 1)
    const [request] = stream.messages
    expect(request).toMatchObject({ id: 'p1', params: { _meta: { requestId: 'permission-1' } } })
    stream.disconnect()
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.messages).toEqual([request])
  })

  it('is not replayed once it is settled', async () => {
    const { agent, newSession, get, post } = await scene().initialize()
    const { session, stream } = await newSession()
    agent.chunk(session, 'before')
    agent.requestPermission(session, 'p1')
    agent.chunk(session, 'after')
    await stream.until(({ messages }) => messages.length === 3)
    stream.disconnect()
    expect(await post({ id: 'p1', result: CHOSEN }, session)).toBe(202)
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.logWithoutCursors).toEqual(['1 session/update', '3 session/update', ': replay_complete'])
  })

  it('gets one response, however many the client sends', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.length === 1)
    for (let n = 0; n < 3; n++) expect(await post({ id: 'p1', result: CHOSEN }, session)).toBe(202)
    await settle()
    expect(agent.of('p1')).toEqual([{ jsonrpc: '2.0', id: 'p1', result: CHOSEN }])
  })

  it('is a new one if its id was used before', async () => {
    const { agent, newSession, get, post } = await scene().initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 0)
    await stream.until(({ messages }) => messages.length === 1)
    await post({ id: 0, result: CHOSEN }, session)
    agent.requestPermission(session, 0)
    await stream.until(({ messages }) => messages.length === 2)
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.logWithoutCursors).toEqual(['2 session/request_permission', ': replay_complete'])
    await post({ id: 0, result: CANCELLED }, session)
    expect(agent.of(0).map(({ result }) => result)).toEqual([CHOSEN, CANCELLED])
  })

  it('is resent after the gap notification if it has left the ring', async () => {
    const { agent, newSession, get, post } = await scene({ ringSize: 2 }).initialize()
    const { session, stream } = await newSession()
    stream.disconnect()
    await settle()
    agent.requestPermission(session, 'p1')
    for (const text of ['a', 'b', 'c']) agent.chunk(session, text)
    await settle()
    const again = await get(session, 0)
    await again.until(({ messages }) => messages.some(({ id }) => id === 'p1'))
    expect(again.logWithoutCursors[0]).toBe('_resumable_bus/state_resync_required')
    expect(again.logWithoutCursors.filter((one) => one.includes('permission'))).toHaveLength(1)
    await post({ id: 'p1', result: CHOSEN }, session)
    expect((await agent.receives('p1')).result).toEqual(CHOSEN)
  })

  it('is resent once per resume while it is pending, if it is too large for the ring', async () => {
    const { agent, newSession, get, post } = await scene({ limits: { maxRingBytes: 64 } }).initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.some(({ id }) => id === 'p1'))
    stream.disconnect()
    await settle()
    for (let times = 0; times < 3; times++) {
      const again = await get(session, 0)
      await again.until(({ messages }) => messages.some(({ id }) => id === 'p1'))
      await settle()
      expect(again.messages.filter(({ id }) => id === 'p1')).toHaveLength(1)
    }
    expect(await post({ id: 'p1', result: CHOSEN }, session)).toBe(202)
    const last = await (await get(session, 0)).untilReplayed()
    expect(last.messages.filter(({ id }) => id === 'p1')).toEqual([])
  })

  it('accepts a response from its own session only', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.length === 1)
    expect(await post({ id: 'p1', result: CHOSEN }, 'another')).toBe(400)
    expect(agent.of('p1')).toEqual([])
    expect(await post({ id: 'p1', result: CHOSEN }, session)).toBe(202)
  })

  it('accepts a response from its own connection only', async () => {
    const { initialize } = scene()
    const [one, other] = [await initialize(), await initialize()]
    const { session, stream } = await one.newSession()
    one.agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.length === 1)
    await other.post({ id: 'p1', result: CHOSEN }, session)
    await settle()
    expect([one.agent.of('p1'), other.agent.of('p1')]).toEqual([[], []])
  })

  it('waits for a disconnected client, and is not denied meanwhile', async () => {
    const { agent, newSession, get, post } = await scene().initialize()
    const { session, stream } = await newSession()
    stream.disconnect()
    await settle()
    agent.requestPermission(session, 'p1')
    await settle()
    expect(agent.of('p1')).toEqual([])
    const again = await get(session)
    await again.until(({ messages }) => messages.length === 1)
    await post({ id: 'p1', result: CHOSEN }, session)
    expect((await agent.receives('p1')).result).toEqual(CHOSEN)
  })

  it('is not cancelled if the response arrives in time', async () => {
    const clock = fakeClock()
    const { agent, newSession, post } = await scene({ permissionTimeoutMs: 5000 }).initialize()
    const { session, stream } = await newSession()
    agent.requestPermission(session, 'p1')
    await stream.until(({ messages }) => messages.length === 1)
    await post({ id: 'p1', result: CHOSEN }, session)
    await clock.pass(10_000)
    expect(agent.of('p1').map(({ result }) => result)).toEqual([CHOSEN])
  })
})

describe('every request of the agent', () => {
  it('is cancelled when its client closes the session', async () => {
    const { agent, newSession, post } = await scene().initialize()
    const { session } = await newSession()
    agent.requestPermission(session, 'p1')
    await post({ id: 1, method: 'session/close', params: { sessionId: session } })
    expect(agent.of('p1')).toEqual([])
    agent.respond({ id: 1 })
    expect((await agent.receives('p1')).result).toEqual(CANCELLED)
  })
})
