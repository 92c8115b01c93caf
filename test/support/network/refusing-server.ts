import { type AddressInfo, createServer } from 'node:net'
import { onTestFinished } from 'vitest'

export interface RefusingServer {
  readonly port: number
  /** How many connections were attempted. */
  connections: number
}

/** An address that drops every connection. It is closed after the test. */
export async function refusingServer(): Promise<RefusingServer> {
  const server = createServer((socket) => {
    refusing.connections++
    socket.destroy()
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void server.close())
  const refusing = { port: (server.address() as AddressInfo).port, connections: 0 }
  return refusing
}
