// Manual: docs/integrations/subscriptions.md
import { createServer } from 'node:http'
import { os, withEventMeta } from '@orpc/server'
import { RPCHandler } from '@orpc/server/node'
import { followBus } from 'resumable-bus'
import { bus } from './bus.js'

export const router = {
  events: os.handler(async function* ({ lastEventId, signal }) {
    for await (const { cursor, frame } of followBus(bus, { cursor: lastEventId, signal }))
      yield withEventMeta(frame, { id: cursor })
    yield 'end' as const
  }),
}

const handler = new RPCHandler(router)
createServer(async (req, res) => {
  const { matched } = await handler.handle(req, res)
  if (!matched) res.writeHead(404).end()
}).listen(3000, '127.0.0.1')
