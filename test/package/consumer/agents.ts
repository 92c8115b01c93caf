import assert from 'node:assert/strict'
import { EventBus } from 'resumable-bus'
import * as acp from 'resumable-bus/acp'
import * as mcp from 'resumable-bus/mcp'
import * as node from 'resumable-bus/node'
import { WebSocket, WebSocketServer } from 'ws'
import { serve } from './serve.js'

function connectAgent(_: acp.AgentContext): acp.MessageStream {
  const result = { protocolVersion: 1, agentCapabilities: {} }
  return new TransformStream({ transform: ({ id }, out) => out.enqueue({ jsonrpc: '2.0', id, result }) })
}

async function initialize(stream: acp.AcpClientStream): Promise<number> {
  const request = { jsonrpc: '2.0', id: 0, method: 'initialize', params: { protocolVersion: 1 } }
  const [reply] = await Promise.all([
    stream.readable.getReader().read(),
    stream.writable.getWriter().write(request),
  ])
  return reply.value.result.protocolVersion
}

export async function useAcp() {
  const ends: acp.ConnectionEnd[] = []
  const options: acp.AcpBridgeOptions = {
    connectAgent,
    authorize: (request) => !request.url.endsWith('/denied'),
    limits: { maxConnections: 4 } satisfies acp.AcpLimits,
    onDiagnostic(diagnostic: acp.AcpDiagnostic) {
      if (diagnostic.type === 'connection_closed') ends.push(diagnostic.reason)
    },
  }
  const bridge: acp.AcpBridge = acp.createAcpBridge(options)
  const { server, url, close } = await serve(node.toNodeHandler((request) => bridge.handleRequest(request)))
  const upgrade: node.UpgradeHandler<acp.ServerWebSocket> = (request) => bridge.handleUpgrade(request)
  const sockets: node.WebSocketServerLike<acp.ServerWebSocket> = new WebSocketServer({ noServer: true })
  server.on('upgrade', node.toNodeUpgradeHandler(upgrade, sockets))

  const leave = new AbortController()
  const state: acp.PageStorage = { getItem: () => null, setItem() {} }
  const overHttp: acp.AcpHttpStreamOptions = { signal: leave.signal, state }
  const Socket: acp.WebSocketConstructor = WebSocket satisfies new (url: string) => acp.ClientWebSocket
  const overSocket: acp.AcpWebSocketStreamOptions = { signal: leave.signal, WebSocket: Socket }
  assert.equal(await initialize(acp.createAcpHttpStream(url, overHttp)), 1)
  assert.equal(await initialize(acp.createAcpWebSocketStream(url.replace('http', 'ws'), overSocket)), 1)
  await assert.rejects(initialize(acp.createAcpHttpStream(`${url}denied`)), acp.AcpClientError)
  assert.equal((bridge.stats() satisfies acp.AcpBridgeStats).connections, 2)
  await bridge.close()
  assert.deepEqual(ends, ['bridge_closed', 'bridge_closed'])
  leave.abort()
  close()
}

export async function useMcp() {
  const store: mcp.EventStore = mcp.createEventStore({ ringSize: 4 } satisfies mcp.MemoryStoreOptions)
  const first = await store.storeEvent('stream', { n: 1 })
  await store.storeEvent('stream', { n: 2 })
  const sent: object[] = []
  await store.replayEventsAfter(first, { send: async (_, message) => void sent.push(message) })
  assert.deepEqual(sent, [{ n: 2 }])

  const bus = new EventBus()
  const onBus = mcp.createEventStore({ bus, namespace: 'a' } satisfies mcp.BusStoreOptions)
  bus.close()
  await assert.rejects(onBus.storeEvent('stream', {}), mcp.EventRejectedError)
}
