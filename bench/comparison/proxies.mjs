/** Proxies on loopback that fail on request. */
import { createServer as createHttpServer, request } from 'node:http'
import { connect, createServer } from 'node:net'
import { listen } from './support.mjs'

const BAD_GATEWAY = 'HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\nconnection: close\r\n\r\n'

/** Forwards TCP, so that it also carries WebSockets. */
export async function startTcpProxy(port) {
  const sockets = new Set()
  let accept = forward
  let refusals = 0

  function forward(client) {
    const server = track(connect(port, '127.0.0.1'))
    client.pipe(server).pipe(client)
  }
  function track(socket) {
    sockets.add(socket)
    return socket.on('error', () => {}).on('close', () => sockets.delete(socket))
  }
  function cut(refuse) {
    accept = (client) =>
      client.once('data', () => {
        refusals++
        refuse(client)
      })
    for (const socket of sockets) socket.destroy()
  }

  return {
    url: `http://127.0.0.1:${await listen(createServer((client) => accept(track(client))))}`,
    refusals: () => refusals,
    disconnect: () => cut((client) => client.resetAndDestroy()),
    respondWith502: () => cut((client) => client.end(BAD_GATEWAY)),
    /** Keeps the connections open, but reads from neither side. */
    freeze() {
      accept = () => {}
      for (const socket of sockets) socket.unpipe().pause()
    },
    restore(newPort = port) {
      port = newPort
      accept = forward
    },
  }
}

/** Forwards HTTP, so that it can end a response as if that were complete. */
export async function startHttpProxy(port) {
  const responses = new Map()
  const server = createHttpServer((req, res) => {
    const { method, url: path, headers } = req
    const upstream = request({ host: '127.0.0.1', port, method, path, headers, agent: false }, (response) => {
      res.writeHead(response.statusCode, response.headers).flushHeaders()
      responses.set(res, response)
      response.pipe(res)
    })
    req.pipe(upstream).on('error', () => res.destroy())
    res.on('close', () => {
      responses.delete(res)
      upstream.destroy()
    })
  })

  return {
    url: `http://127.0.0.1:${await listen(server)}`,
    reset() {
      for (const res of responses.keys()) res.socket.resetAndDestroy()
    },
    endResponses() {
      for (const [res, response] of responses) {
        response.unpipe()
        res.end()
      }
    },
  }
}
