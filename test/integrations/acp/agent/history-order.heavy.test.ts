import { createHttpStream } from '@agentclientprotocol/sdk/experimental/http-client'
import { createWebSocketStream } from '@agentclientprotocol/sdk/experimental/ws-client'
import { describe, expect, it } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import {
  createAcpHttpStream,
  createAcpWebSocketStream,
  type MessageStream,
} from '../../../../src/integrations/acp/index.ts'
import { toNodeHandler, toNodeUpgradeHandler } from '../../../../src/server/node/index.ts'
import { type Message, MockAgent } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { isChunk, isResponseTo, texts, type User } from '../../../support/acp/client.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { serve } from '../../../support/http/server.ts'
import { chaosProxy } from '../../../support/network/chaos-proxy.ts'
import { within } from '../../../support/until.ts'

const TURN = '_resumable_bus/turn'
const UPDATES = 2000
const words = Array.from({ length: UPDATES }, (_, n) => `${n}`)

/** An agent that replays the history in response to `method`, as fast as the bridge reads. */
function remembering(method: string): MockAgent {
  const agent: MockAgent = new MockAgent({
    agentCapabilities: { loadSession: true, sessionCapabilities: { resume: {} } },
    write(message) {
      if (message.method !== method) return
      for (const word of words) agent.chunk(message.params.sessionId, word)
      agent.respond(message, {})
    },
  })
  return agent
}

/** What a client has read of the session up to the response. */
async function read({ readable, writable }: MessageStream, method: string): Promise<string[]> {
  const writer = writable.getWriter()
  const send = (message: Message) => void writer.write({ jsonrpc: '2.0', ...message }).catch(() => {})
  const found: string[] = []
  send({ id: 0, method: 'initialize', params: { protocolVersion: 1 } })
  send({ id: 1, method, params: { sessionId: 's', cwd: '/', mcpServers: [] } })
  const reader = readable.getReader()
  for (let one = await reader.read(); one.value?.id !== 1; one = await reader.read()) {
    if (one.done) throw new Error('the stream ended')
    if (one.value.method !== undefined) found.push(one.value.params.update?.content.text ?? one.value.method)
  }
  await writer.close()
  return found
}

describe('the response that opens a session', () => {
  const official = createHttpStream as (url: string) => MessageStream
  const socket = (url: string) => createAcpWebSocketStream(url, { WebSocket })
  const officialSocket = (url: string): MessageStream =>
    createWebSocketStream(url.replace('http', 'ws'), { WebSocket: WebSocket as never })
  const cases = [
    ['this client', 'session/load', 0, createAcpHttpStream],
    ['this client', 'session/load', 300, createAcpHttpStream],
    ['this client', 'session/resume', 300, createAcpHttpStream],
    ['the official client', 'session/load', 0, official],
    ['the official client', 'session/load', 300, official],
    ['this client over WebSocket', 'session/load', 0, socket],
    ['this client over WebSocket', 'session/load', 300, socket],
    ['the official client over WebSocket', 'session/load', 300, officialSocket],
  ] as const

  // At the same time, since each case mostly waits.
  it('comes after the whole history to every client, near or far', { timeout: 20_000 }, async () => {
    const check = async ([name, method, delayMs, create]: (typeof cases)[number]) => {
      const { bridge } = scene({}, () => remembering(method))
      const server = await serve(toNodeHandler(bridge.handleRequest), { readsBody: true })
      const sockets = new WebSocketServer({ noServer: true })
      server.server.on('upgrade', toNodeUpgradeHandler(bridge.handleUpgrade, sockets))
      const far = {
        place: 'anywhere',
        from: Infinity,
        way: 'reset',
        pieces: Infinity,
        holdMs: 0,
        stallMs: 0,
      } as const
      const proxy = await chaosProxy(server.port, () => ({ ...far, delayMs }))
      const label = `${name}: ${method}, ${delayMs} ms away`
      expect(await within(read(create(`${proxy.url}acp`), method), label, 15_000), label).toEqual(
        method === 'session/load' ? ['_resumable_bus/history', ...words, TURN] : [...words, TURN],
      )
    }
    await Promise.all(cases.map(check))
  })
})

describe.each(TRANSPORTS)('the history that a client asks for again, over %s', (_, connect) => {
  const isBeginning = ({ method }: Message) => method === '_resumable_bus/history'
  const load = (sessionId: string) => ({
    id: 'load',
    method: 'session/load',
    params: { sessionId, cwd: '/', mcpServers: [] },
  })

  it('begins with a notification, after what was in transit when the client requested it', async () => {
    const { agents, bridge } = scene()
    const { user } = connect({ bridge })
    const session = await user.start()
    const [agent] = agents
    agent?.chunk(session, 'one ')
    await user.receives(isChunk)
    agent?.chunk(session, 'two ')
    await user.send(load(session))
    await user.receives(isResponseTo('load'))
    agent?.chunk(session, 'three')
    await user.receives(({ params }) => params?.update?.content.text === 'three')
    const beginning = user.received.findIndex(isBeginning)
    expect(user.received[beginning].params).toEqual({ sessionId: session })
    expect(texts(user.received.slice(0, beginning))).toContain('one ')
    expect(texts(user.received.slice(beginning)).join('')).toBe('one two three')
  })

  it('does not begin if the agent fails to supply it: the client is told, and stays in the session', async () => {
    const agent: MockAgent = new MockAgent({
      agentCapabilities: { loadSession: true },
      write(message) {
        if (message.method === 'session/resume') agent.respond(message, { modes: null })
        else if (message.method === 'session/load') agent.send({ id: message.id, error: { code: -32603 } })
      },
    })
    const found = scene({ authorize: () => 'ada' }, () => agent)
    const users = [connect(found).user, connect(found).user]
    for (const user of users) {
      await user.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await user.send({ ...load('old'), id: 'resume', method: 'session/resume' })
      await user.receives(isResponseTo('resume'))
    }
    const [user] = users as [User, User]
    await user.send(load('old'))
    expect((await user.receives(isResponseTo('load'))).result).toEqual({ modes: null })
    agent.chunk('old', 'news')
    agent.requestPermission('old', 'q')
    await user.receives(({ id }) => id === 'q')
    expect(texts(user.received)).toEqual(['news'])
    const isLoss = ({ method }: Message) => method === '_resumable_bus/state_resync_required'
    expect(user.received.filter(isLoss)).toMatchObject([{ params: { reason: 'transcript_truncated' } }])
    expect(user.received.filter(isBeginning)).toEqual([])
  })
})
