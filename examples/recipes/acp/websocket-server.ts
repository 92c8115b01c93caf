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
    socket.on('error', () => {}) // otherwise, a disconnect on a path that nobody serves crashes the process
    if (req.url?.split('?')[0] === '/acp') void upgrade(req, socket, head)
    else if (server.listenerCount('upgrade') === 1) socket.destroy() // other paths belong to other listeners, if any
  })
  return server.listen(3000, '127.0.0.1')
}
