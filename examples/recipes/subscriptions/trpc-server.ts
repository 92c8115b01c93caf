// Manual: docs/integrations/subscriptions.md
import { initTRPC, tracked } from '@trpc/server'
import { createHTTPServer } from '@trpc/server/adapters/standalone'
import { applyWSSHandler } from '@trpc/server/adapters/ws'
import { followBus } from 'resumable-bus'
import { WebSocketServer } from 'ws'
import { z } from 'zod'
import { bus } from './bus.js'

const t = initTRPC.create()
export const router = t.router({
  events: t.procedure.input(z.object({ lastEventId: z.string().nullish() })).subscription(async function* ({
    input,
    signal,
  }) {
    for await (const { cursor, frame } of followBus(bus, { cursor: input.lastEventId, signal }))
      yield tracked(cursor, frame)
  }),
})

const server = createHTTPServer({ router }).listen(3000, '127.0.0.1')
const wss = new WebSocketServer({ noServer: true })
server.on('upgrade', (req, socket, head) => {
  socket.on('error', () => {}) // otherwise, a disconnect on a path that nobody serves crashes the process
  if (req.url?.split('?')[0] === '/')
    wss.handleUpgrade(req, socket, head, (ws) => wss.emit('connection', ws, req))
  else if (server.listenerCount('upgrade') === 1) socket.destroy() // other paths belong to other listeners, if any
})
applyWSSHandler({ router, wss, keepAlive: { enabled: true } })

// tRPC buffers without a limit for a WebSocket client that is not reading.
setInterval(() => {
  for (const socket of wss.clients) if (socket.bufferedAmount > 4 * 2 ** 20) socket.terminate()
}, 1000).unref()
