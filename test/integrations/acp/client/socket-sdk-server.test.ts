/** Our WebSocket client with the server of the official SDK, which cannot resume: plain ACP. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type AgentApp, type ClientContext, client } from '@agentclientprotocol/sdk'
import { createNodeWebSocketUpgradeHandler } from '@agentclientprotocol/sdk/experimental/node'
import { AcpServer } from '@agentclientprotocol/sdk/experimental/server'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import {
  type AcpWebSocketStreamOptions,
  createAcpWebSocketStream,
} from '../../../../src/integrations/acp/index.ts'
import { type Message, scriptedAgent, update } from '../../../support/acp/agent.ts'
import { freePort } from '../../../support/network/free-port.ts'
import { until } from '../../../support/until.ts'

const INITIALIZE = { protocolVersion: 1, clientCapabilities: {} }

async function sdkServer(agent: AgentApp = scriptedAgent()) {
  const acp = new AcpServer({ agent })
  const sockets = new WebSocketServer({ noServer: true })
  const server = createServer()
  const upgrade = createNodeWebSocketUpgradeHandler(acp, sockets)
  const headers: (string | undefined)[] = []
  server.on('upgrade', (request, socket, head) => {
    headers.push(request.headers.authorization)
    upgrade(request, socket, head)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(async () => {
    await acp.close()
    server.close()
  })
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/acp`,
    headers,
    sockets,
    close: () => acp.close(),
  }
}

/** Runs `use` in an app of the SDK over our stream. Returns the texts of the updates. */
async function connected(
  url: string,
  use: (agent: ClientContext, texts: string[]) => Promise<unknown>,
  options: AcpWebSocketStreamOptions = {},
): Promise<string[]> {
  const texts: string[] = []
  const app = client()
    .onRequest('session/request_permission', () => ({ outcome: { outcome: 'selected', optionId: 'yes' } }))
    .onNotification('session/update', ({ params }) => {
      texts.push((params as Message).update.content.text)
    })
  await app.connectWith(createAcpWebSocketStream(url, { WebSocket, ...options }), async (agent) => {
    await agent.request('initialize', INITIALIZE)
    await use(agent, texts)
  })
  return texts
}

describe('a WebSocket to the server of the official SDK', () => {
  it('carries a whole turn with its permission', async () => {
    const { url } = await sdkServer()
    const responses: Message[] = []
    const texts = await connected(url, async (agent) => {
      const { sessionId } = await agent.request('session/new', { cwd: '/', mcpServers: [] })
      responses.push(
        await agent.request('session/prompt', { sessionId, prompt: [{ type: 'text', text: '3' }] }),
      )
    })
    expect(texts).toEqual(['chunk 1', 'permission selected', 'chunk 2', 'chunk 3'])
    expect(responses).toEqual([{ stopReason: 'end_turn' }])
  })

  it('delivers the history of `session/load` before its response', async () => {
    const { url } = await sdkServer()
    const before: Message[] = []
    await connected(url, async (agent, texts) => {
      await agent.request('session/load', { sessionId: 's', cwd: '/', mcpServers: [] })
      before.push(...texts)
    })
    expect(before).toEqual(['old 1', 'old 2'])
  })

  it('calls `headers` before the handshake, and sends the result', async () => {
    const { url, headers } = await sdkServer()
    await connected(url, async () => {}, { headers: async () => ({ authorization: 'Bearer 1' }) })
    expect(headers).toEqual(['Bearer 1'])
  })

  it('ignores binary frames, and reports an unreadable text frame', async () => {
    const { url, sockets } = await sdkServer()
    const errors: Error[] = []
    const onError = (error: Error) => errors.push(error)
    const sendFrames = async (_: unknown, received: string[]) => {
      const frame = (text: string) =>
        JSON.stringify({ jsonrpc: '2.0', method: 'session/update', params: update('s', text) })
      for (const socket of sockets.clients) {
        for (const data of [Buffer.from(frame('binary')), Buffer.from([0xff]), '7', frame('text')])
          socket.send(data)
      }
      await until(() => received.includes('text'))
    }
    expect(await connected(url, sendFrames, { onError })).toEqual(['text'])
    expect(errors).toMatchObject([{ code: 'invalid_message' }])
  })

  it('ends with its socket', async () => {
    const { url, sockets } = await sdkServer()
    const stream = createAcpWebSocketStream(url, { WebSocket })
    const writer = stream.writable.getWriter()
    const reader = stream.readable.getReader()
    await writer.write({ jsonrpc: '2.0', id: 0, method: 'initialize', params: INITIALIZE })
    expect(await reader.read()).toMatchObject({ value: { id: 0, result: { protocolVersion: 1 } } })
    for (const socket of sockets.clients) socket.terminate()
    await expect(reader.read()).rejects.toThrow('the WebSocket was closed: 1006')
    await expect(writer.write({ jsonrpc: '2.0', method: 'session/cancel' })).rejects.toThrow('was closed')
  })

  it('closes the connection when the user does', async () => {
    const { url, sockets } = await sdkServer()
    await connected(url, async () => expect(sockets.clients.size).toBe(1))
    await until(() => sockets.clients.size === 0)
  })
})

describe('a WebSocket that cannot be opened', () => {
  const initialize = (url: string, options: AcpWebSocketStreamOptions = {}) => {
    const stream = createAcpWebSocketStream(url, { WebSocket, ...options })
    const written = stream.writable.getWriter().write({ jsonrpc: '2.0', id: 0, method: 'initialize' })
    return Promise.allSettled([written, stream.readable.getReader().read()])
  }

  it("fails both sides with the server's response", async () => {
    const server = createServer().on('upgrade', (_, socket) =>
      socket.end('HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\nallowedOrigins has no http://x'),
    )
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => void server.close())
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
    const message = 'the server denied access (403): allowedOrigins has no http://x'
    const reason = { code: 'forbidden', status: 403, message }
    expect(await initialize(url)).toMatchObject([{ reason }, { reason }])
  })

  it('fails both sides if nothing is listening', async () => {
    const reason = { code: 'connection_lost', cause: { code: 'ECONNREFUSED' } }
    expect(await initialize(`ws://127.0.0.1:${await freePort()}/`)).toMatchObject([{ reason }, { reason }])
  })

  it('fails both sides if the server does not respond within `connectTimeoutMs`', async () => {
    const server = createServer().on('upgrade', () => {})
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => void server.close())
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
    const reason = { code: 'connection_timeout', message: 'the server did not respond in time' }
    expect(await initialize(url, { connectTimeoutMs: 20 })).toMatchObject([{ reason }, { reason }])
  })
})

describe('createAcpWebSocketStream', () => {
  it.each([
    ['url', () => createAcpWebSocketStream('/acp', { WebSocket })],
    ['WebSocket', () => createAcpWebSocketStream('http://x', { WebSocket: 1 as never })],
    ['retryMs', () => createAcpWebSocketStream('http://x', { WebSocket, retryMs: -1 })],
    ['headers', () => createAcpWebSocketStream('http://x', { WebSocket, headers: 1 as never })],
  ])('names a bad %s', (name, create) => {
    expect(create).toThrow(new RegExp(`^${name}`))
  })

  it('sends no message before `initialize`', async () => {
    const Socket = vi.fn()
    const stream = createAcpWebSocketStream('http://host/acp', { WebSocket: Socket })
    const written = stream.writable.getWriter().write({ jsonrpc: '2.0', id: 1, method: 'session/new' })
    await expect(written).rejects.toThrow('initialize must come first')
    expect(Socket).not.toHaveBeenCalled()
  })
})
