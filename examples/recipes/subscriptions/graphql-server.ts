// Manual: docs/integrations/subscriptions.md
import { createServer } from 'node:http'
import { useServer } from 'graphql-ws/use/ws'
import { createSchema, createYoga } from 'graphql-yoga'
import { type FollowedItem, followBus } from 'resumable-bus'
import { WebSocketServer } from 'ws'
import { bus } from './bus.js'

const schema = createSchema({
  typeDefs: `
    scalar JSON
    type Item { cursor: String!, frame: JSON! }
    type Subscription { events(cursor: String): Item! }
    type Query { ready: Boolean }
  `,
  resolvers: {
    Subscription: {
      events: {
        subscribe: (_, { cursor }: { cursor?: string | null }) => followBus(bus, { cursor }),
        resolve: (item: FollowedItem) => item,
      },
    },
  },
})

const server = createServer(createYoga({ schema })).listen(3000, '127.0.0.1')
const wss = new WebSocketServer({ noServer: true })
server.on('upgrade', (req, socket, head) => {
  socket.on('error', () => {}) // otherwise, a disconnect on a path that nobody serves crashes the process
  if (req.url?.split('?')[0] === '/graphql')
    wss.handleUpgrade(req, socket, head, (ws) => wss.emit('connection', ws, req))
  else if (server.listenerCount('upgrade') === 1) socket.destroy() // other paths belong to other listeners, if any
})
useServer({ schema }, wss)
