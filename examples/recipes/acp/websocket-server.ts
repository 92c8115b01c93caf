// Manual: docs/guides/acp.md
import { createServer } from 'node:http'
import type { AcpBridge } from 'resumable-bus/acp'
import { toNodeHandler, toNodeUpgradeHandler } from 'resumable-bus/node'
import { WebSocketServer } from 'ws'

export function listen(bridge: AcpBridge) {
  const server = createServer(toNodeHandler(bridge.handleRequest))
  const sockets = new WebSocketServer({ noServer: true, maxPayload: 2 ** 24 })
  const upgrade = toNodeUpgradeHandler(bridge.handleUpgrade, sockets)
  server.on('upgrade', (req, socket, head) => {
    if (req.url?.split('?')[0] === '/acp') void upgrade(req, socket, head)
    else if (server.listenerCount('upgrade') === 1) socket.destroy()
    else socket.on('error', () => {}) // left to another listener, but a reset must not crash the process
  })
  return server.listen(3000, '127.0.0.1')
}
