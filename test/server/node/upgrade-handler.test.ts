import { once } from 'node:events'
import { get } from 'node:http'
import { connect } from 'node:net'
import { describe, expect, it } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import { toNodeUpgradeHandler, type UpgradeHandler } from '../../../src/server/node/index.ts'
import { serve } from '../../support/http/server.ts'
import { until } from '../../support/until.ts'

async function upgrading(handler: UpgradeHandler<WebSocket>) {
  const server = await serve(() => {})
  const sockets = new WebSocketServer({ noServer: true })
  server.server.on('upgrade', toNodeUpgradeHandler(handler, sockets))
  return { port: server.port, sockets }
}

/** What a handshake ends with: `open`, or the error of the client. */
function opened(port: number, headers = {}): Promise<string> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/path?query`, { headers })
  return new Promise((resolve) => {
    socket.on('open', () => resolve('open'))
    socket.on('error', ({ message }) => resolve(message))
    socket.on('unexpected-response', async (_, response) => {
      const body = await response.toArray()
      resolve(`${response.statusCode} ${response.headers['x-why']} ${Buffer.concat(body)}`)
    })
  })
}

async function readResponse(): Promise<Response> {
  const response = new Response('read', { status: 403 })
  await response.text()
  return response
}

describe('toNodeUpgradeHandler', () => {
  it('gives the handler the request, and then the open socket', async () => {
    const seen: unknown[] = []
    const { port } = await upgrading((request) => (socket) => {
      seen.push(new URL(request.url).search, request.headers.get('authorization'), socket.readyState)
      socket.close()
    })
    expect(await opened(port, { authorization: 'a token' })).toBe('open')
    expect(seen).toEqual(['?query', 'a token', WebSocket.OPEN])
  })

  it('adds the headers of each accepting function to its own 101 response', async () => {
    const { port, sockets } = await upgrading((request) => {
      const name = request.headers.get('x-name') ?? ''
      const headers = new Headers([
        ['x-name', name],
        ['set-cookie', 'a=1'],
        ['set-cookie', 'b=2'],
      ])
      return Object.assign((socket: WebSocket) => socket.close(), name ? { headers } : {})
    })
    const seen = await Promise.all(
      ['ada', '', 'bob'].map(async (name) => {
        const socket = new WebSocket(`ws://127.0.0.1:${port}`, { headers: { 'x-name': name } })
        const [{ headers }] = await once(socket, 'upgrade')
        return [headers['x-name'], headers['set-cookie']]
      }),
    )
    expect(seen).toEqual([
      ['ada', ['a=1', 'b=2']],
      [undefined, undefined],
      ['bob', ['a=1', 'b=2']],
    ])
    expect(sockets.listenerCount('headers')).toBe(1)
  })

  it('opens no socket if the handler returns a response, and sends that', async () => {
    const { port, sockets } = await upgrading(
      async () => new Response('not you', { status: 403, headers: { 'x-why': 'origin' } }),
    )
    expect(await opened(port)).toBe('403 origin not you')
    expect(sockets.clients.size).toBe(0)
  })

  it('responds with 400 to a malformed Host, without asking the handler', async () => {
    const { port } = await upgrading(() => (socket) => socket.close())
    expect(await opened(port, { host: 'host/admin' })).toBe('400 undefined ')
  })

  it('sends each cookie of such a response', async () => {
    const headers = new Headers([
      ['set-cookie', 'a=1'],
      ['set-cookie', 'b=2'],
    ])
    const { port } = await upgrading(() => new Response(null, { status: 401, headers }))
    const request = get({ port, headers: { connection: 'upgrade', upgrade: 'websocket' } })
    const [response] = await once(request, 'response')
    response.resume()
    expect(response.headers).toMatchObject({ 'set-cookie': ['a=1', 'b=2'], connection: 'close' })
  })

  it.each<[string, () => unknown]>([
    [
      'throws',
      () => {
        throw new Error('secret')
      },
    ],
    ['returns nothing', () => undefined],
    ['returns a header with a line break', () => Object.assign(() => {}, { headers: { a: '1\r\nb: 2' } })],
    ['returns a response that was read already', () => readResponse()],
    ['returns a response that no server can send', () => Response.error()],
  ])('responds with 500 if the handler %s, and does not say why', async (_, handler) => {
    const { port } = await upgrading(handler as UpgradeHandler<WebSocket>)
    expect(await opened(port)).toBe('500 undefined ')
  })

  it('aborts the signal of a request whose client has disconnected, and survives its reset', async () => {
    let signal: AbortSignal | undefined
    const { port } = await upgrading(async (request) => {
      signal = request.signal
      await until(() => request.signal.aborted)
      return new Response(null, { status: 503 })
    })
    const client = connect(port, '127.0.0.1')
    client.write('GET / HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n')
    await until(() => signal !== undefined)
    client.resetAndDestroy()
    await until(() => signal?.aborted === true)
  })

  it('names a bad argument', () => {
    expect(() => toNodeUpgradeHandler(1 as never, new WebSocketServer({ noServer: true }))).toThrow(
      /^handler/,
    )
    expect(() => toNodeUpgradeHandler(() => () => {}, {} as never)).toThrow(/^server.handleUpgrade/)
  })
})
