/*
 * Makes a client use a new connection, so that a TCP load balancer can choose another server.
 *
 * GOAWAY, a close during an upload and a close without notice can each fail another request, so only a server that is unavailable uses
 * them. Any other says `Connection: close` in response to a complete request, or keeps the connection.
 */

import type { IncomingMessage } from 'node:http'
import type { Http2ServerResponse, Http2Session } from 'node:http2'
import type { Setback } from '../stream/setback.ts'
import { hasBody, type NodeRequest, type NodeResponse } from './exchange.ts'

/** The setbacks that came too late for a response's head, by socket. */
const unannounced = /* @__PURE__ */ new WeakMap<object, Setback>()

/** May be called at any time. A response that has ended no longer knows its `session`. */
export function sendAway(
  res: NodeResponse,
  setback: Setback,
  session: Http2Session | undefined = (res as Http2ServerResponse).stream?.session,
): void {
  const { req } = res
  const isUnavailable = setback === 'unavailable'
  if (!(req?.httpVersionMajor < 2)) {
    if (isUnavailable) session?.close()
  } else if (!res.headersSent && (isUnavailable || isComplete(req))) {
    // A header, since the application's own `Connection: keep-alive` would override `shouldKeepAlive`.
    res.setHeader('connection', 'close')
  } else if (req.socket && unannounced.get(req.socket) !== 'unavailable') {
    unannounced.set(req.socket, setback)
    if (isUnavailable) closeAfter(res)
  }
}

/**
 * What the next stream on this connection should announce. Not every stream can say `Connection: close`: up to Node 24, `fetch` then
 * takes a truncated body for complete.
 */
export function earlierSetback(req: NodeRequest): Setback | undefined {
  return unannounced.get(req.socket)
}

function isComplete(req: NodeRequest): boolean {
  return (req as IncomingMessage).complete || !hasBody(req)
}

function closeAfter(res: NodeResponse): void {
  const { socket } = res.req
  const close = () => socket.destroySoon?.()
  if (res.writableFinished || socket.destroyed) close()
  else res.once('finish', close)
}
