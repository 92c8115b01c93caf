// Manual: docs/guides/acp.md
import { createServer } from 'node:http'
import type { AcpBridge } from 'resumable-bus/acp'
import { toNodeHandler, toNodeUpgradeHandler } from 'resumable-bus/node'
import { WebSocketServer } from 'ws'

export function listen(bridge: AcpBridge) {
  const server = createServer(toNodeHandler(bridge.handleRequest))
  server.on(
    'upgrade',
    toNodeUpgradeHandler(bridge.handleUpgrade, new WebSocketServer({ noServer: true, maxPayload: 2 ** 24 })),
  )
  return server.listen(3000, '127.0.0.1')
}
