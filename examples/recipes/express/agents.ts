// Manual: docs/production/security.md
// Import your own app, server and connectAgent here.
import { ServerResponse } from 'node:http'
import { promisify } from 'node:util'
import type express from 'express'
import { createAcpBridge } from 'resumable-bus/acp'
import { toNodeUpgradeHandler } from 'resumable-bus/node'
import { WebSocketServer } from 'ws'
import { asUser, userOf, userRoute } from './as-user.js'

declare const middleware: express.RequestHandler[] // your app's session(…) and passport.session()

const allowedOrigins = ['https://app.example']
const bridge = createAcpBridge({ connectAgent, authorize: userOf, allowedOrigins, maxDurationMs: 60_000 })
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
