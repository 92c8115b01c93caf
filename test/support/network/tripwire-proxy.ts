import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'

/** A TCP proxy to a port on loopback, for any protocol, that starts to lose traffic at a chosen request. Closed after the test. */
export async function tripwireProxy(target: number) {
  const sockets = new Set<Socket>()
  let wire: { text: string; loses: 'requests' | 'replies'; onTripped(): void } | undefined
  let loses: 'requests' | 'replies' | undefined

  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ port: target, host: '127.0.0.1', noDelay: true })
    for (const socket of [client, upstream]) {
      sockets.add(socket)
      socket.on('error', () => {})
      socket.once('close', () => {
        sockets.delete(socket)
        client.destroy()
        upstream.destroy()
      })
    }
    let recent = ''
    client.on('data', (data) => {
      // The text may span two chunks.
      recent = recent.slice(-100) + data.toString('latin1')
      if (wire && recent.includes(wire.text)) {
        loses = wire.loses
        wire.onTripped()
        wire = undefined
      }
      if (loses !== 'requests') upstream.write(data)
    })
    upstream.on('data', (data) => {
      if (loses !== 'replies') client.write(data)
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))

  const proxy = {
    port: (server.address() as AddressInfo).port,
    /** Resolves at the first request that contains `text`. The loss affects every connection, so notifications cannot replace a reply. */
    lose: (what: 'requests' | 'replies', text: string) =>
      new Promise<void>((onTripped) => {
        wire = { text, loses: what, onTripped }
      }),
    /** Drops every connection. New ones work. */
    drop() {
      for (const socket of sockets) socket.destroy()
      loses = undefined
    },
  }
  onTestFinished(() => {
    server.close()
    proxy.drop()
  })
  return proxy
}
