/** A reverse proxy's behavior, as opposed to a network's: it picks a server, responds by itself, ends a stream, or stops reading. */

import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'

const BAD_GATEWAY = 'HTTP/1.1 502 Bad Gateway\r\nconnection: close\r\ncontent-length: 0\r\n\r\n'
const LAST_CHUNK = '0\r\n\r\n'
const NORMAL_CLOSURE = '\x88\x02\x03\xe8'

export interface Gateway {
  readonly port: number
  /** Connections that have sent a request. */
  readonly connections: number
  /** Returns the port for a new connection, or how to fail it. */
  route: () => number | 'reset' | 502 | { readonly response: string }
  /** Edits what servers send. It must keep the length. */
  rewrite: (text: string) => string
  /** Ends each stream as its protocol prescribes, in the same packet as the next bytes from its server. */
  finish(): void
  /** Stops reading from the servers, and returns the function that continues. */
  stall(): () => void
}

export async function startGateway(target: number): Promise<Gateway> {
  const sockets = new Set<Socket>()
  const streams = new Set<{ upstream: Socket; isFinishing: boolean }>()
  const track = (socket: Socket) => {
    sockets.add(socket)
    return socket.on('error', () => {}).on('close', () => sockets.delete(socket))
  }

  const forward = (client: Socket, request: Buffer) => {
    gateway.connections++
    const route = gateway.route()
    if (route === 'reset') return void client.resetAndDestroy()
    if (typeof route === 'object') return void client.end(route.response)
    if (route === 502) return void client.end(BAD_GATEWAY)
    const upstream = track(connect({ port: route, host: '127.0.0.1', noDelay: true }))
    const ending = /websocket/i.test(`${request}`) ? NORMAL_CLOSURE : LAST_CHUNK
    const stream = { upstream, isFinishing: false }
    streams.add(stream)
    upstream.write(request)
    client.pipe(upstream).on('close', () => client.end())
    upstream.on('data', (data) => {
      const text = gateway.rewrite(data.toString('latin1'))
      if (stream.isFinishing) client.end(text + ending, 'latin1')
      else client.write(text, 'latin1')
    })
    client.on('close', () => {
      streams.delete(stream)
      upstream.destroy()
    })
  }

  const server = createServer({ noDelay: true }, (client) => {
    track(client).once('data', (request: Buffer) => forward(client, request))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })

  const gateway: Gateway & { connections: number } = {
    port: (server.address() as AddressInfo).port,
    connections: 0,
    route: () => target,
    rewrite: (text) => text,
    finish() {
      for (const stream of streams) stream.isFinishing = true
    },
    stall() {
      const paused = Array.from(streams, ({ upstream }) => upstream.pause())
      return () => {
        for (const upstream of paused) upstream.resume()
      }
    },
  }
  return gateway
}
