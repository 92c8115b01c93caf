import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'

/** A TCP proxy to a port on loopback: a slow uplink whose progress the test decides. Closed after the test. */
export async function meteredProxy(target: number) {
  const sockets = new Set<Socket>()
  const held: [to: Socket, data: Buffer][] = []
  const awaitingReply = new Set<Socket>()
  let allowance = Infinity
  function forward(): void {
    while (allowance > 0 && held.length > 0) {
      const [to, data] = held.shift() as [Socket, Buffer]
      allowance -= data.length
      to.write(data)
      awaitingReply.add(to)
    }
  }

  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ port: target, host: '127.0.0.1', noDelay: true })
    for (const socket of [client, upstream]) {
      sockets.add(socket)
      socket.on('error', () => {})
      socket.once('close', () => {
        client.destroy()
        upstream.destroy()
      })
    }
    client.on('data', (data: Buffer) => {
      for (let at = 0; at < data.length; at += 1000) held.push([upstream, data.subarray(at, at + 1000)])
      forward()
    })
    upstream.on('data', () => awaitingReply.delete(upstream)).pipe(client)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })

  return {
    port: (server.address() as AddressInfo).port,
    /** Whether the server has all of a connection's requests, and has yet to reply. */
    get isServerBusy(): boolean {
      return [...awaitingReply].some((socket) => !socket.destroyed && !held.some(([to]) => to === socket))
    },
    /** Holds back all requests from now on. */
    hold(): void {
      allowance = 0
    },
    /** Holds back requests and replies until the next `allow`. */
    stall(): void {
      for (const socket of sockets) socket.cork()
      allowance = 0
    },
    /** Lets this many more bytes of requests through, in the order of their arrival. */
    allow(bytes: number): void {
      for (const socket of sockets) socket.uncork()
      allowance += bytes
      forward()
    },
  }
}
