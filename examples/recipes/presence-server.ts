// Manual: docs/guides/presence.md
import { createServer, type IncomingMessage } from 'node:http'
import { createClient } from 'redis'
import { BusRegistry } from 'resumable-bus'
import { serveChannels } from 'resumable-bus/node'
import { createRedisBus } from 'resumable-bus/redis'
import { presenceChannel } from './presence.mjs' // copy it from examples/board

type User = { id: string; rooms: string[]; signal: AbortSignal } // abort at logout

const client = createClient({ url: 'redis://127.0.0.1:6379' })
const buses = new BusRegistry({
  maxTotalBytes: 64 * 2 ** 20,
  create: (name) => createRedisBus({ client, key: name }),
})

export function servePresence(authenticate: (req: IncomingMessage) => User | undefined) {
  return createServer((req, res) => {
    const user = authenticate(req)
    if (!user) return void res.writeHead(401).end()
    const resolve = async (name: string) =>
      user.rooms.some((room) => name === `room:${room}:presence`) &&
      presenceChannel(await buses.get(name), user.id)
    void serveChannels(resolve, req, res, { maxDurationMs: 30_000, signal: user.signal })
  }).listen(3000, '127.0.0.1')
}
