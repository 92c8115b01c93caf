// Manual: docs/production/security.md
import { type Server, ServerResponse } from 'node:http'
import { promisify } from 'node:util'
import type express from 'express'
import { type AcpBridgeOptions, createAcpBridge } from 'resumable-bus/acp'
import { toNodeUpgradeHandler } from 'resumable-bus/node'
import { WebSocketServer } from 'ws'
import { asUser, userOf, userRoute } from './as-user.ts'

/** Serves the bridge at /acp, and returns it. `middleware` is your app's session(…) and passport.session(). */
export function serveAgents(
  app: express.Express,
  server: Server,
  middleware: express.RequestHandler[],
  options: AcpBridgeOptions & { allowedOrigins: string[] },
) {
  if (!options.allowedOrigins) throw new Error('without allowedOrigins, any site could use the login cookie')
  const bridge = createAcpBridge({ maxDurationMs: 60_000, ...options, authorize: userOf })
  app.all('/acp', userRoute(bridge.handleRequest))

  const sockets = new WebSocketServer({ noServer: true, maxPayload: 2 ** 24 })
  server.on('upgrade', (req: express.Request, socket, head) => {
    const upgrade = toNodeUpgradeHandler(async (request) => {
      const res = new ServerResponse(req) as express.Response
      for (const step of middleware) await promisify(step)(req, res)
      return asUser(req, socket, bridge.handleUpgrade)(request)
    }, sockets)
    socket.on('error', () => {}) // otherwise, a disconnect on a path that nobody serves crashes the process
    if (req.url?.split('?')[0] === '/acp') void upgrade(req, socket, head)
    else if (server.listenerCount('upgrade') === 1) socket.destroy() // other paths belong to other listeners, if any
  })
  return bridge
}
