/** A bridge on a server with WebSockets, and clients of it. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { onTestFinished } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import {
  type AcpBridge,
  type AcpBridgeOptions,
  type AcpDiagnostic,
  type AcpWebSocketStreamOptions,
  createAcpBridge,
  createAcpWebSocketStream,
} from '../../../src/integrations/acp/index.ts'
import { toNodeHandler, toNodeUpgradeHandler } from '../../../src/server/node/index.ts'
import { until } from '../until.ts'
import { type Message, MockAgent } from './agent.ts'

export interface SocketScene {
  readonly bridge: AcpBridge
  readonly agents: MockAgent[]
  readonly diagnostics: AcpDiagnostic[]
  readonly port: number
  readonly url: string
  /** The sockets of the server. */
  readonly sockets: Set<import('ws').WebSocket>
}

/** Closed after the test. */
export async function socketScene(
  options: Partial<AcpBridgeOptions> = {},
  createAgent: () => Pick<MockAgent, 'stream'> = () => new MockAgent(),
): Promise<SocketScene> {
  const agents: MockAgent[] = []
  const diagnostics: AcpDiagnostic[] = []
  const bridge = createAcpBridge({
    connectAgent() {
      const agent = createAgent()
      agents.push(agent as MockAgent)
      return agent.stream
    },
    onDiagnostic: (diagnostic) => diagnostics.push(diagnostic),
    ...options,
  })
  const sockets = new WebSocketServer({ noServer: true })
  const server = createServer(toNodeHandler(bridge.handleRequest))
  server.on('upgrade', toNodeUpgradeHandler(bridge.handleUpgrade, sockets))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(async () => {
    await bridge.close()
    for (const socket of sockets.clients) socket.terminate()
    server.closeAllConnections()
    server.close()
  })
  const { port } = server.address() as AddressInfo
  return { bridge, agents, diagnostics, port, url: `http://127.0.0.1:${port}/acp`, sockets: sockets.clients }
}

/** This package's WebSocket client, with what it has read. */
export class SocketClient {
  readonly received: Message[] = []
  /** Settles with the readable end. */
  readonly ended: Promise<unknown>
  readonly #writer: WritableStreamDefaultWriter<Message>
  #nextId = 0

  constructor(url: string, options: AcpWebSocketStreamOptions = {}) {
    const stream = createAcpWebSocketStream(url, { WebSocket, ...options })
    this.#writer = stream.writable.getWriter()
    this.#writer.closed.catch(() => {})
    this.ended = this.#read(stream.readable).catch((error) => error)
    // Otherwise it keeps reconnecting after the test.
    onTestFinished(() => this.close().catch(() => {}))
  }

  async #read(readable: ReadableStream<Message>): Promise<void> {
    for await (const message of readable) this.received.push(message)
  }

  send(message: Message): Promise<void> {
    return this.#writer.write({ jsonrpc: '2.0', ...message })
  }

  /** Sends a request, and resolves with its response. */
  async request(method: string, params: Message = {}): Promise<Message> {
    const id = this.#nextId++
    await this.send({ id, method, params })
    const isResponse = (message: Message) => message.id === id && message.method === undefined
    await until(() => this.received.some(isResponse), `the response to ${method}`)
    return this.received.find(isResponse)
  }

  initialize(): Promise<Message> {
    return this.request('initialize', { protocolVersion: 1, clientCapabilities: {} })
  }

  /** The texts of the updates, in order. */
  get texts(): string[] {
    return this.received.flatMap(({ params }) => params?.update?.content?.text ?? [])
  }

  close(): Promise<void> {
    return this.#writer.close()
  }
}
