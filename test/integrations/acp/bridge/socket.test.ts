import { once } from 'node:events'
import { client } from '@agentclientprotocol/sdk'
import { createWebSocketStream } from '@agentclientprotocol/sdk/experimental/ws-client'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { WebSocket } from 'ws'
import { connected, type Message, scriptedAgent } from '../../../support/acp/agent.ts'
import { INITIALIZE, prompt, scene } from '../../../support/acp/bridge.ts'
import { SocketClient, socketScene } from '../../../support/acp/socket.ts'
import type { Fate } from '../../../support/network/chaos-plan.ts'
import { chaosProxy } from '../../../support/network/chaos-proxy.ts'
import { nestedJson } from '../../../support/session/input.ts'
import { settle, until } from '../../../support/until.ts'
import { rawSocket } from './raw-socket.ts'

describe('the WebSocket client of the official SDK', () => {
  it('runs a whole turn with its permission over the bridge', async () => {
    const { url, bridge } = await socketScene({}, () => ({ stream: connected(scriptedAgent()) }))
    const texts: string[] = []
    const app = client()
      .onRequest('session/request_permission', () => ({ outcome: { outcome: 'selected', optionId: 'yes' } }))
      .onNotification('session/update', ({ params }) => {
        texts.push((params as Message).update.content.text)
      })
    const stream = createWebSocketStream(url.replace('http', 'ws'), { WebSocket: WebSocket as never })
    await app.connectWith(stream, async (agent) => {
      await agent.request('initialize', { protocolVersion: 1, clientCapabilities: {} })
      const { sessionId } = await agent.request('session/new', { cwd: '/', mcpServers: [] })
      const response = await agent.request('session/prompt', {
        sessionId,
        prompt: [{ type: 'text', text: '3' }],
      })
      expect(response).toEqual({ stopReason: 'end_turn' })
    })
    expect(texts).toEqual(['chunk 1', 'permission selected', 'chunk 2', 'chunk 3'])
    await until(() => bridge.stats().connections === 0)
  })

  it('sees nothing of what our client adds', async () => {
    const { url, agents } = await socketScene()
    const socket = new WebSocket(url)
    const read: Message[] = []
    socket.on('message', (data) => read.push(JSON.parse(`${data}`)))
    await new Promise((resolve) => socket.on('open', resolve))
    socket.send(JSON.stringify(INITIALIZE))
    await until(() => read.length === 1)
    agents[0]?.chunk('s1', 'one')
    await until(() => read.length === 2)
    expect(read[0]).toEqual({ jsonrpc: '2.0', id: 0, result: { protocolVersion: 1 } })
    expect(Object.keys(read[1])).toEqual(['jsonrpc', 'method', 'params'])
    socket.close()
  })
})

describe('our client', () => {
  it('resumes after a disconnect, and neither end misses anything', async () => {
    const { url, agents, sockets } = await socketScene()
    const client = new SocketClient(url, { retryMs: 1 })
    expect(await client.initialize()).toEqual({ jsonrpc: '2.0', id: 0, result: { protocolVersion: 1 } })
    const [agent] = agents
    const { sessionId } = (await client.request('session/new')).result
    await client.send(prompt(sessionId, 'turn'))
    await agent?.receives('session/prompt')
    for (let round = 0; round < 5; round++) {
      agent?.chunk(sessionId, `before ${round}`)
      for (const socket of sockets) socket.terminate()
      agent?.chunk(sessionId, `after ${round}`)
      await client.send({ method: '_test/note', params: { round } })
    }
    agent?.respond({ id: 'turn' }, { stopReason: 'end_turn' })
    await until(() => client.received.some(({ id }) => id === 'turn'))
    await agent?.receives('_test/note', 5)
    expect(client.texts).toEqual([0, 1, 2, 3, 4].flatMap((n) => [`before ${n}`, `after ${n}`]))
    expect(agent?.of('_test/note').map(({ params }) => params.round)).toEqual([0, 1, 2, 3, 4])
    expect(agent?.of('session/prompt')).toHaveLength(1)
    await client.close()
    expect(await client.ended).toBe(undefined)
  })
})

describe('an agent request', () => {
  it('gets its response, whatever its ID', async () => {
    const { url, agents } = await socketScene()
    const client = new SocketClient(url)
    await client.initialize()
    const { sessionId } = (await client.request('session/new')).result
    for (const id of [0, '', null, 'x'.repeat(2000)]) {
      agents[0]?.requestPermission(sessionId, id)
      await until(() => client.received.at(-1).id === id)
      await client.send({ id, result: {} })
      await agents[0]?.receives(id)
    }
  })
})

describe('a resumable connection', () => {
  it('cannot be resumed by another owner, nor without its whole ID', async () => {
    const authorize = (request: Request) => request.headers.get('user') ?? false
    const { url } = await socketScene({ authorize })
    const responses: Message[] = []
    const exchange = async (user: string, message: object) => {
      const socket = new WebSocket(url, { headers: { user } })
      await new Promise((resolve) => socket.on('open', resolve))
      const count = responses.length
      socket.on('message', (data) => responses.push(JSON.parse(`${data}`)))
      socket.send(JSON.stringify(message))
      await until(() => responses.length > count)
      return responses.at(-1)
    }
    const params = { protocolVersion: 1, _meta: { 'resumable-bus': { resume: 1 } } }
    const first = await exchange('ada', { ...INITIALIZE, params })
    const { resume } = first.result._meta['resumable-bus']
    const resumeWith = (secret: string) => ({
      jsonrpc: '2.0',
      id: 1,
      method: '_resumable_bus/resume',
      params: { resume: secret, cursor: first.cursor },
    })
    expect((await exchange('bob', resumeWith(resume))).error.message).toBe('Unknown connection')
    expect((await exchange('ada', resumeWith(resume.slice(0, -1)))).error.message).toBe('Unknown connection')
    expect((await exchange('ada', resumeWith(resume))).result).toEqual({ received: 0 })
  })
})

it('writes a burst of frames to a socket of `ws` in a few batches', async () => {
  const { url, agents, sockets } = await socketScene()
  const client = new SocketClient(url)
  await client.initialize()
  const [{ _socket: tcpSocket }] = sockets as Message
  const writes = vi.spyOn(tcpSocket, '_writev')
  const texts = Array.from({ length: 300 }, (_, n) => `${n}`)
  for (const text of texts) agents[0]?.chunk('s1', text)
  await until(() => client.texts.length === texts.length)
  expect(client.texts).toEqual(texts)
  expect(writes).toHaveBeenCalled()
  expect(writes.mock.calls.length).toBeLessThan(30)
})

describe('the 101 response', () => {
  async function open(url: string, first: object) {
    const socket = new WebSocket(url)
    const [[{ headers }]] = await Promise.all([once(socket, 'upgrade'), once(socket, 'open')])
    socket.send(JSON.stringify(first))
    const [frame] = await once(socket, 'message')
    return { id: headers['acp-connection-id'], response: JSON.parse(`${frame}`) }
  }

  it('has the ID of the connection that the socket initializes', async () => {
    const { url, diagnostics } = await socketScene()
    const ids = [(await open(url, INITIALIZE)).id, (await open(url, INITIALIZE)).id]
    expect(new Set(ids).size).toBe(2)
    expect(diagnostics).toEqual(ids.map((connectionId) => ({ type: 'connection_opened', connectionId })))
  })

  it('has an ID that grants nothing if the socket resumes a connection, which keeps its own', async () => {
    const { url, bridge } = await socketScene()
    const params = { protocolVersion: 1, _meta: { 'resumable-bus': { resume: 1 } } }
    const first = await open(url, { ...INITIALIZE, params })
    const { cursor } = first.response
    const resume = (id: string) =>
      open(url, { jsonrpc: '2.0', id: 1, method: '_resumable_bus/resume', params: { resume: id, cursor } })
    const second = await resume(first.id)
    expect(second.response.result).toEqual({ received: 0 })
    expect((await resume(second.id)).response.error.data).toEqual({ code: 'connection_lost' })
    expect((await resume(first.id)).response.result).toEqual({ received: 0 })
    expect(bridge.stats().connections).toBe(1)
  })
})

describe('a client', () => {
  it('that closes its socket ends the connection, and with it its private agent', async () => {
    const { url, agents, diagnostics } = await socketScene()
    const client = new SocketClient(url)
    await client.initialize()
    await client.close()
    await until(() => agents[0]?.closed === true)
    expect(diagnostics.at(-1)).toMatchObject({ type: 'connection_closed', reason: 'deleted' })
  })

  it("reads the agent's last output, then the end", async () => {
    const { url, agents } = await socketScene()
    const client = new SocketClient(url)
    await client.initialize()
    agents[0]?.chunk('s1', 'last output')
    agents[0]?.exit()
    expect(await client.ended).toBe(undefined)
    expect(client.received.map(({ method }) => method).slice(1)).toEqual([
      'session/update',
      '_resumable_bus/stream_error',
    ])
  })

  it.each([
    ['something other than `initialize` first', { jsonrpc: '2.0', id: 1, method: 'session/new' }, 1002],
    [
      'an object for its secret',
      { method: '_resumable_bus/resume', params: { resume: { toString: 0 } } },
      1002,
    ],
    ['more than `maxBodyBytes`', { ...INITIALIZE, params: { text: 'x'.repeat(2000) } }, 1009],
    ['as much in binary', { ...INITIALIZE, params: { text: 'x'.repeat(2000) } }, 1009, Buffer.from],
  ])(
    'that sends %s is disconnected',
    async (_, message, code, encode: (json: string) => string | Buffer = String) => {
      const { url, agents } = await socketScene({ limits: { maxBodyBytes: 1000 } })
      const socket = new WebSocket(url)
      const closed = new Promise((resolve) => socket.on('close', resolve))
      await new Promise((resolve) => socket.on('open', resolve))
      socket.send(encode(JSON.stringify(message)))
      expect([await closed, agents.length]).toEqual([code, 0])
    },
  )

  it('that has not initialized is disconnected when the bridge closes or becomes full', async () => {
    const { url, bridge, agents } = await socketScene({ limits: { maxConnections: 1 } })
    const sockets = [new WebSocket(url), new WebSocket(url), new WebSocket(url)]
    const codes = sockets.map((socket) => new Promise((resolve) => socket.on('close', resolve)))
    await Promise.all(sockets.map((socket) => new Promise((resolve) => socket.on('open', resolve))))
    const [first, second] = sockets
    first?.send(JSON.stringify(INITIALIZE))
    await until(() => agents.length === 1)
    second?.send(JSON.stringify(INITIALIZE))
    expect(await codes[1]).toBe(1013)
    await bridge.close()
    expect(await codes[2]).toBe(1012)
    expect(agents).toHaveLength(1)
  })

  it('receives a message that takes longer than its idle timeout', {
    timeout: 20_000,
  }, async () => {
    const { port, agents } = await socketScene({ heartbeatMs: 20 })
    const slow: Fate = {
      place: 'anywhere',
      from: Infinity,
      way: 'reset',
      pieces: Infinity,
      holdMs: 0,
      stallMs: 0,
      delayMs: 100,
    }
    const proxy = await chaosProxy(port, () => slow)
    const client = new SocketClient(proxy.url, { retryMs: 1, idleTimeoutMs: 250 })
    await client.initialize()
    await client.request('session/new')
    const large = 'x'.repeat(300_000)
    agents[0]?.chunk('s1', large)
    await until(() => client.texts.length > 0)
    expect(client.texts).toEqual([large])
    await client.close()
  })

  it('whose connection goes silent reconnects', async () => {
    const { port, agents } = await socketScene({ heartbeatMs: 20 })
    const proxy = await chaosProxy(port)
    const client = new SocketClient(proxy.url, { retryMs: 1, idleTimeoutMs: 100 })
    await client.initialize()
    proxy.silence()
    agents[0]?.chunk('s1', 'sent during the outage')
    await until(() => client.texts.length === 1)
    await client.close()
  })
})

it('closing the socket of a client that has stopped reading leaves no unhandled rejection', async () => {
  const { url, agents, bridge, sockets } = await socketScene()
  const onRejection = vi.fn()
  process.on('unhandledRejection', onRejection)
  onTestFinished(() => void process.off('unhandledRejection', onRejection))
  const socket = new WebSocket(url)
  await once(socket, 'open')
  socket.send(JSON.stringify(INITIALIZE))
  await once(socket, 'message')
  socket.pause()
  for (let n = 0; n < 200; n++) agents[0]?.chunk('s', 'x'.repeat(100_000))
  await until(() => [...sockets].some(({ bufferedAmount }) => bufferedAmount > 100_000))
  await bridge.close()
  socket.terminate()
  await until(() => sockets.size === 0)
  await settle()
  expect(onRejection).not.toHaveBeenCalled()
})

describe('a deeply nested frame', () => {
  const request = (params: string) => `{"jsonrpc":"2.0","id":1,"method":"_deep","params":${params}}`
  const error = { data: { code: 'too_deep' } }

  it('is refused without being parsed if it is large, and under its ID if it is small', async () => {
    const { write, read, socket } = await rawSocket(scene())
    const parse = vi.spyOn(JSON, 'parse')
    onTestFinished(() => parse.mockRestore())
    const large = request(nestedJson(600_000))
    write(large)
    write(request(nestedJson(600)))
    await until(() => read.length === 3)
    expect(read.slice(1)).toMatchObject([
      { id: null, error },
      { id: 1, error },
    ])
    expect(parse.mock.calls.some(([text]) => text === large)).toBe(false)
    expect(socket.readyState).toBe(1)
  })

  it('is not mistaken for a large text with brackets', async () => {
    const server = scene()
    const { write } = await rawSocket(server)
    write(request(`{"text":"${'['.repeat(2 ** 20)}"}`))
    await until(() => server.agents[0]?.received.length === 2)
  })
})
