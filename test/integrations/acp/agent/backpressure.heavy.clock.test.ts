import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { AcpBridgeOptions } from '../../../../src/integrations/acp/index.ts'
import { toNodeHandler } from '../../../../src/server/node/index.ts'
import type { Message } from '../../../support/acp/agent.ts'
import { Reader, scene } from '../../../support/acp/bridge.ts'
import { serve, spyOnWrites } from '../../../support/http/server.ts'
import { pause, settle, until } from '../../../support/until.ts'

const numbers = (count: number) => Array.from({ length: count }, (_, n) => `${n}`)

/** Time passes as always, and faster where the test hurries it on: at the end, too, since all streams share timers. */
function fakeTime(): (ms: number) => Promise<void> {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'], shouldAdvanceTime: true })
  onTestFinished(() => void vi.useRealTimers())
  return async (ms) => {
    await settle(20)
    await vi.advanceTimersByTimeAsync(ms)
  }
}

/** A millisecond for each read is slow: the agent needs some microseconds for a message. */
const slowly = () => pause(1)

describe('an agent that sends faster than its client reads', () => {
  /** A stream that nobody reads until the test does. */
  async function unread(options: Partial<AcpBridgeOptions>) {
    const { bridge, initialize } = scene(options)
    const { id, agent } = await initialize()
    const headers = { accept: 'text/event-stream', 'acp-connection-id': id, 'acp-session-id': 's' }
    const response = await bridge.handleRequest(new Request('http://host/', { headers }))
    return { bridge, agent, response }
  }

  it('waits for a client that reads, if only slowly, however small the ring', async () => {
    const { agent, response } = await unread({ ringSize: 8 })
    const stream = new Reader(response, undefined, slowly)
    for (const text of numbers(5000)) agent.chunk('s', text)
    await stream.until(({ chunks }) => chunks.at(-1) === '4999')
    expect(stream.chunks).toEqual(numbers(5000))
    expect(stream.logWithoutCursors).toHaveLength(5000)
  })

  it('waits for a client that reads nothing for seconds, as behind a slow link, but not forever', async () => {
    const hurry = fakeTime()
    const { agent, response } = await unread({ ringSize: 8 })
    for (const text of numbers(1000)) agent.chunk('s', text)
    await hurry(8000)
    const slow = new Reader(response)
    await slow.until(({ chunks }) => chunks.at(-1) === '999')
    expect(slow.logWithoutCursors).toHaveLength(1000)

    const stuck = await unread({ ringSize: 8 })
    for (const text of numbers(1000)) stuck.agent.chunk('s', text)
    await hurry(11_000)
    const late = new Reader(stuck.response)
    await late.until(({ chunks }) => chunks.at(-1) === '999')
    expect(late.logWithoutCursors.length).toBeLessThan(1000)
    await hurry(1000)
  })

  it('does not wait for a client that has stopped reading, and neither do other sessions', async () => {
    const hurry = fakeTime()
    const { bridge, initialize } = scene({ ringSize: 64 })
    const { id, agent, newSession } = await initialize()
    const { session, stream } = await newSession()
    const stuck = await bridge.handleRequest(
      new Request('http://host/', {
        headers: { accept: 'text/event-stream', 'acp-connection-id': id, 'acp-session-id': 'stuck' },
      }),
    )
    expect(stuck.status).toBe(200)
    for (const text of numbers(2000)) {
      agent.chunk('stuck', text)
      agent.chunk(session, text)
    }
    await hurry(11_000)
    await stream.until(({ chunks }) => chunks.length === 2000)
    expect(stream.chunks).toEqual(numbers(2000))
    await stuck.body?.cancel()
    await hurry(1000)
  })

  it('continues while the client is disconnected, and the ring retains the last messages', async () => {
    const { agent, newSession, get } = await scene({ ringSize: 10 }).initialize()
    const { session, stream } = await newSession()
    stream.disconnect()
    await settle()
    for (const text of numbers(1000)) agent.chunk(session, text)
    await settle()
    const again = await (await get(session, 0)).untilReplayed()
    expect(again.chunks).toEqual(numbers(1000).slice(-10))
  })
})

describe('a client that is slow', () => {
  it('delays no other client of the same agent', async () => {
    const hurry = fakeTime()
    const found = scene({ authorize: () => 'ada' })
    const line = await found.initialize()
    const { session } = await line.newSession()
    const headers = { accept: 'text/event-stream', 'acp-connection-id': line.id, 'acp-session-id': session }
    const response = await found.bridge.handleRequest(new Request('http://host/', { headers }))
    const slow = new Reader(response, undefined, () => pause(100))
    const other = await (await found.initialize()).newSession()
    for (const text of numbers(10_000)) line.agent.chunk(session, text)
    line.agent.chunk(other.session, 'quick')
    await hurry(1000)
    await other.stream.until(({ chunks }) => chunks.length > 0)
    expect(slow.chunks.at(-1)).not.toBe('9999')
    await hurry(1000)
  })
})

describe('a client that reads', () => {
  it('misses nothing because another one in the session is disconnected', async () => {
    const found = scene({ authorize: () => 'ada', ringSize: 100 })
    const line = await found.initialize()
    const { session, stream } = await line.newSession()
    const other = await found.initialize()
    await other.post({ id: 1, method: 'session/load', params: { sessionId: session } })
    const headers = { accept: 'text/event-stream', 'acp-connection-id': other.id, 'acp-session-id': session }
    const { body } = await found.bridge.handleRequest(new Request('http://host/', { headers }))
    await body?.cancel()
    for (const text of numbers(5000)) line.agent.chunk(session, text)
    await stream.until(({ messages }) => messages.length >= 5000)
    expect(stream.chunks).toEqual(numbers(5000))
  })

  it('misses nothing because it needs some round trips more than another one', async () => {
    const found = scene({ authorize: () => 'ada', ringSize: 100 })
    const near = await (await found.initialize()).newSession()
    const line = await found.initialize()
    await line.post({ id: 1, method: 'session/load', params: { sessionId: near.session } })
    const headers = {
      accept: 'text/event-stream',
      'acp-connection-id': line.id,
      'acp-session-id': near.session,
    }
    const response = await found.bridge.handleRequest(new Request('http://host/', { headers }))
    let reads = 0
    const far = new Reader(response, undefined, () => pause(++reads % 10 === 0 ? 200 : 0))
    for (const text of numbers(2000)) line.agent.chunk(near.session, text)
    for (const stream of [near.stream, far]) {
      await stream.until(({ chunks }) => chunks.at(-1) === '1999')
      expect(stream.chunks).toEqual(numbers(2000))
    }
  })
})

describe('a client that stops reading and resets its connection', () => {
  it('receives the response that had been written to its socket when it resumes', async () => {
    const { bridge, initialize } = scene()
    const line = await initialize()
    const { session, stream } = await line.newSession()
    stream.disconnect()
    await line.post({ id: 1, method: 'session/prompt', params: { sessionId: session } })
    const server = await serve(toNodeHandler(bridge.handleRequest))
    const client = await server.open({
      headers: {
        accept: 'text/event-stream',
        'acp-connection-id': line.id,
        'acp-session-id': session,
        'last-event-id': '0',
      },
    })
    line.agent.chunk(session, 'read')
    await until(() => client.transcript.cursor?.endsWith(':1') === true)
    client.stopReading()
    const { res } = await server.exchange()
    const writes = spyOnWrites(res)
    line.agent.chunk(session, 'not read')
    line.agent.respond({ id: 1 }, { stopReason: 'end_turn' })
    // This cursor block is written when the write of the response has succeeded.
    await until(() => writes.join('').includes(':3\nevent: cursor'))
    client.socket.resetAndDestroy()
    const isResponse = ({ method, id }: Message) => method === undefined && id === 1
    const again = await line.get(session, client.transcript.cursor)
    await again.until(({ messages }) => messages.some(isResponse))
    expect(again.logWithoutCursors).toEqual(['2 session/update', ': replay_complete', 'response 1'])
  })
})

describe('200 sessions of which every tenth is stuck', () => {
  it('serve all others, and none ends', { timeout: 20_000 }, async () => {
    const { bridge, initialize } = scene({ ringSize: 32 })
    const lines: Awaited<ReturnType<typeof initialize>>[] = []
    while (lines.length < 20) lines.push(await initialize())
    const healthy: Awaited<ReturnType<(typeof lines)[0]['get']>>[] = []
    const stuck: Response[] = []
    for (const [n, { id, get }] of lines.entries()) {
      for (let s = 0; s < 10; s++) {
        const headers = { accept: 'text/event-stream', 'acp-connection-id': id, 'acp-session-id': `s${s}` }
        // A stream is stuck if nobody reads its body.
        if ((n + s) % 10 === 0)
          stuck.push(await bridge.handleRequest(new Request('http://host/', { headers })))
        else healthy.push(await get(`s${s}`))
      }
    }
    for (let round = 0; round < 100; round++) {
      for (const { agent } of lines) for (let s = 0; s < 10; s++) agent.chunk(`s${s}`, `${round}`)
    }
    for (const stream of healthy) await stream.until(({ chunks }) => chunks.length === 100)
    expect(healthy.every(({ chunks }) => chunks.join() === numbers(100).join())).toBe(true)
    expect(bridge.stats()).toMatchObject({ connections: 20, sessions: 200, streams: 200 })
    await Promise.all(stuck.map(({ body }) => body?.cancel()))
  })
})
