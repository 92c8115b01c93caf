/* Adapts a handler of fetch `Request`s to the `upgrade` event of Node's server. */

import { type IncomingMessage, ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { check } from '../../util/check.ts'
import { invalidArgument } from '../../util/errors.ts'
import { printUnhandled } from '../../util/print-unhandled.ts'
import { forwardable } from '../stream/forwarding.ts'
import { printIfOutage } from '../stream/print-outage.ts'
import { writeHead } from './exchange.ts'
import { requestOf } from './request.ts'

/** Accepts an upgrade, and receives the open socket. */
type Accept<Socket> = ((socket: Socket) => void) & {
  /** Extra headers for the 101 response. */
  readonly headers?: Headers | Readonly<Record<string, string>> | undefined
}

/**
 * Handles a WebSocket upgrade request. Return a function that receives the open socket to accept it, or a `Response` to
 * reject it. If the function has a `headers` property, those headers are added to the 101 response.
 */
export type UpgradeHandler<Socket> = (
  request: Request,
) => Response | Accept<Socket> | Promise<Response | Accept<Socket>>

/** The part of a `WebSocketServer` from the `ws` package that performs upgrades. Create it with `noServer: true`. */
export interface WebSocketServerLike<Socket> {
  /** Completes the WebSocket handshake of an accepted request, and calls back with the open socket. */
  handleUpgrade(
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
    callback: (socket: Socket) => void,
  ): void
}

/**
 * Adapts an `UpgradeHandler` to a server's `upgrade` event, so that a request is authorized before its WebSocket opens.
 * CORS does not apply to WebSockets: if the handler trusts cookies, it must check `Origin`.
 *
 * The returned function handles every request that it is given, so call it only for your own path. Node passes each
 * upgrade to all listeners, and `ws` throws if two of them accept the same socket.
 *
 * If the handler throws or returns an invalid result, the client gets a 500, and the error is printed. Throws a
 * `TypeError` if `handler` is not a function or `server` has no `handleUpgrade`. Headers for the 101 response are
 * sent only if `server` emits the `headers` event, as a server from `ws` does.
 *
 * @example
 * ```ts
 * import { toNodeUpgradeHandler, type UpgradeHandler } from 'resumable-bus/node'
 * import { type WebSocket, WebSocketServer } from 'ws'
 *
 * const handler: UpgradeHandler<WebSocket> = (request) => {
 *   if (request.headers.get('origin') !== 'https://example.com') return new Response(null, { status: 403 })
 *   return (socket) => socket.on('error', console.warn).send('hello')
 * }
 * const upgrade = toNodeUpgradeHandler(handler, new WebSocketServer({ noServer: true }))
 * server.on('upgrade', (req, socket, head) => {
 *   socket.on('error', () => {}) // otherwise, a disconnect on a path that nobody serves crashes the process
 *   if (req.url?.split('?')[0] === '/socket') void upgrade(req, socket, head)
 *   else if (server.listenerCount('upgrade') === 1) socket.destroy() // other paths belong to other listeners, if any
 * })
 * ```
 */
export function toNodeUpgradeHandler<Socket>(
  handler: UpgradeHandler<Socket>,
  server: WebSocketServerLike<Socket>,
): (req: IncomingMessage, socket: Duplex, head: Buffer) => Promise<void> {
  check('handler', handler, 'function')
  check('server.handleUpgrade', check('server', server, 'object').handleUpgrade, 'function')
  return async (req, socket, head) => {
    const gone = new AbortController()
    const onClose = () => gone.abort()
    // `close` follows. Without a listener, the error of a client that has left would end the process.
    const onError = () => {}
    socket.on('error', onError).on('close', onClose)
    const decision = await decide(handler, requestOf(req, gone.signal))
    socket.off('close', onClose)
    if ('accept' in decision) {
      socket.off('error', onError)
      addHandshakeHeaders(server, req, decision.headers)
      server.handleUpgrade(req, socket, head, decision.accept)
    } else rejectUpgrade(req, socket, decision)
  }
}

interface Accepted<Socket> {
  readonly accept: Accept<Socket>
  readonly headers: Headers
}

interface Rejected {
  readonly status: number
  readonly headers: Headers
  readonly text: string
}

async function decide<Socket>(
  handler: UpgradeHandler<Socket>,
  request: Request | undefined,
): Promise<Accepted<Socket> | Rejected> {
  if (!request) return { status: 400, headers: new Headers(), text: '' }
  try {
    const result = await handler(request)
    // `Headers` throws for line breaks, which `ws` would write to the socket unchecked.
    if (typeof result === 'function') return { accept: result, headers: new Headers(result.headers) }
    const response = forwardable(result)
    const { status, headers } = response
    // The status of `Response.error()`, which no server can send.
    if (status === 0) throw invalidArgument('no response')
    return { status, headers, text: await response.text() }
  } catch (error) {
    if (request.signal.aborted) printIfOutage(error)
    else printUnhandled('the handler of toNodeUpgradeHandler failed', error)
    return { status: 500, headers: new Headers(), text: '' }
  }
}

/** `ws` has one event for all handshakes of a server, so one listener per server looks up each request's headers. */
const handshakeHeaders = /* @__PURE__ */ new WeakMap<IncomingMessage, Headers>()
const observedServers = /* @__PURE__ */ new WeakSet<object>()

interface HeadersEmitter {
  on?(event: 'headers', listener: (lines: string[], req: IncomingMessage) => void): unknown
}

function addHandshakeHeaders(server: object, req: IncomingMessage, headers: Headers): void {
  handshakeHeaders.set(req, headers)
  if (observedServers.has(server)) return
  observedServers.add(server)
  ;(server as HeadersEmitter).on?.('headers', (lines, request) => {
    // `ws` selects a subprotocol by itself, and clients refuse a second one.
    const hasProtocol = lines.some((line) => /^sec-websocket-protocol:/i.test(line))
    for (const [name, value] of handshakeHeaders.get(request) ?? []) {
      if (name !== 'sec-websocket-protocol' || !hasProtocol) lines.push(`${name}: ${value}`)
    }
  })
}

function rejectUpgrade(req: IncomingMessage, socket: Duplex, { status, headers, text }: Rejected): void {
  const res = new ServerResponse(req)
  res.shouldKeepAlive = false
  res.assignSocket(socket as import('node:net').Socket)
  res.on('finish', () => socket.end())
  writeHead(res, status, headers)
  res.end(text)
}
