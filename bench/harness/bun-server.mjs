/** Bun's native WebSocket pub/sub, on loopback. */
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { forkCompanion } from './tools.mjs'

const INSTALLED = new URL('../node_modules/@oven/bun-linux-x64/bin/bun', import.meta.url)
const TOPIC = 'room'

/**
 * Serves one room with the routes of `startNchan`. It ends with this process.
 * @returns {Promise<{ port: number }>}
 */
export async function startBun() {
  const execPath = process.env.BUN ?? fileURLToPath(INSTALLED)
  if (!existsSync(execPath)) throw new Error('Set BUN to the path of `bun`')
  const [server] = await once(forkCompanion({ file: import.meta.url, main: runBun, execPath }), 'message')
  return server
}

export function runBun() {
  const { port } = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    // Connections are idle while the other contenders are sampled, and the raw clients do not respond to pings.
    idleTimeout: 0,
    websocket: { idleTimeout: 0, sendPings: false, open: (socket) => socket.subscribe(TOPIC), message() {} },
    async fetch(request, server) {
      if (request.url.endsWith('/unrelated')) return new Response(null, { status: 204 })
      if (request.method === 'GET') return void server.upgrade(request)
      server.publish(TOPIC, JSON.stringify(await request.json()))
      return new Response()
    },
  })
  process.send({ port })
}
