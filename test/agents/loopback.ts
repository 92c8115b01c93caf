/* HTTP servers on the loopback interface. */

import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'

/** Returns the port. */
export async function listen(server: Server, port = 0): Promise<number> {
  await once(server.listen(port, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

export async function close(server: Server): Promise<void> {
  const closed = once(server.close(), 'close')
  server.closeAllConnections()
  await closed
}

/** A proxy that forwards nothing, so that an agent cannot reach its vendor. */
export function createBlockingProxy(): Server {
  return createServer((_, res) => res.writeHead(403).end()).on('connect', (_, socket) => {
    socket.on('error', () => {})
    socket.end('HTTP/1.1 403 Forbidden\r\n\r\n', () => socket.destroy())
  })
}
