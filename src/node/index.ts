/**
 * A bus as a response of `node:http` or `node:http2`, and of every framework that gives a handler that response.
 *
 * Events that a client has not taken are in its subscriber's bounded queue and in the ring. A client that leaves frees its
 * subscriber at once; one that is stuck, within `stallTimeoutMs`.
 */

import type { ServerResponse } from 'node:http'
import type { AnyEvents, BusLike } from '../index.ts'
import { check, wrongType } from '../internal/check.ts'
import type { SseStreamOptions, SseTransportOptions, TransportStream } from '../web/index.ts'
import { answerSse, answerTransport, type Bytes, openTransport, type SseAnswer } from '../web/internal.ts'
import {
  CLOSE_TIMEOUT_MS,
  discardUnreadBody,
  endWithConnection,
  isGone,
  isPipelined,
  type NodeRequest,
  type NodeResponse,
  untilItsTurn,
  writeHead,
} from './exchange.ts'
import { NodeSink } from './sink.ts'

export type {
  EndReason,
  ResponseHeaders,
  SseStreamOptions,
  SseTransportOptions,
  StreamClosed,
  StreamOpened,
  TransportStream,
} from '../web/index.ts'
export type { NodeRequest, NodeResponse } from './exchange.ts'
export { toNodeHandler } from './to-node-handler.ts'
export {
  toNodeUpgradeHandler,
  type UpgradeHandler,
  type WebSocketServerLike,
} from './to-node-upgrade-handler.ts'

const nodeBytes: Bytes = {
  encode: (text) => Buffer.from(text),
  join: (chunks, size) => Buffer.concat(chunks, size),
}

/**
 * Answers a request with a stream of the bus (HTML standard, § 9.2): `retry:`, a cursor block for a client that brought no
 * cursor, then the events that it missed, then those that come. OPTIONS gets 204, never a stream.
 *
 * It subscribes before it returns, so that the next event is in the stream; only if the client has sent several requests
 * at once (pipelining), not before it is this one's turn. Settles when the stream has ended, however it ended. Rejects for a
 * bad option only, with a `TypeError` or `RangeError` that names it; then the response is untouched. Does nothing to a
 * response that is over already.
 *
 * `req` and `res` are those of Node, which Express hands over, as do Koa (with `ctx.respond = false`) and Fastify (after
 * `reply.hijack()`). Headers that were set on `res` before stay. Fastify keeps those of its plugins on the reply until it sends
 * that: pass `headers: reply.getHeaders()`. The body of the request is dropped, unless it is read before or right after this
 * call.
 *
 * A client is slow only if its socket takes no bytes. Events that come faster than it reads stay in the ring, and it gets
 * them from there; it is evicted if the ring no longer holds the next one. A client that takes nothing for
 * `stallTimeoutMs` is cut off.
 */
export function serveSse<Events = AnyEvents>(
  bus: BusLike,
  req: NodeRequest,
  res: NodeResponse,
  options: SseStreamOptions<Events> = {},
): Promise<void> {
  // An error that is thrown in here rejects. An async function would hold a second promise as long as the stream lasts.
  return new Promise((resolve) => {
    check('bus', bus, 'object')
    checkPair(req, res)
    if (isGone(req, res)) {
      resolve()
      return
    }
    const turn = untilItsTurn(req, res)
    if (turn) {
      resolve(turn.then(() => serveSse(bus, req, res, options)))
      return
    }
    const lastEventId = req.headers['last-event-id']
    const answer = answerSse(bus, req, lastEventId, options as SseStreamOptions, nodeBytes)
    try {
      begin(req, res, answer, resolve)
    } catch (error) {
      // A header that this protocol refuses: nothing was sent, and nobody stays subscribed.
      answer.stream?.abort('error')
      throw error
    }
  })
}

/** Connections that carry the stream of a transport. */
const transportSockets = /* @__PURE__ */ new WeakSet<NodeRequest['socket']>()

/**
 * An SSE response that a session sends its messages to. `Last-Event-ID` is the session's business: parse it with
 * `parseCursor` and give it to `session.attach`. HEAD and OPTIONS get no body, and a transport that is over. Once it is
 * closed, a client that takes nothing for 500 ms is cut off. Throws `TypeError` or `RangeError` naming a bad option.
 */
export function sseTransport(
  req: NodeRequest,
  res: NodeResponse,
  options: SseTransportOptions = {},
): TransportStream {
  checkPair(req, res)
  const open = openTransport(options, nodeBytes, CLOSE_TIMEOUT_MS)
  // A stream ends with its connection, so one that waits for it never begins, and would only hold the slot of its session.
  if (isPipelined(req, res) && transportSockets.has(req.socket)) res.destroy()
  if (isGone(req, res)) open.stream.onClosed()
  else {
    const answer = answerTransport(req, open)
    if (answer.stream && req.socket) transportSockets.add(req.socket)
    begin(req, res, answer)
  }
  return open.transport
}

function checkPair(req: NodeRequest, res: NodeResponse): void {
  if (typeof req?.headers !== 'object') throw wrongType('req', 'a node:http or node:http2 request', req)
  if (typeof res?.write !== 'function') throw wrongType('res', 'a node:http or node:http2 response', res)
}

/** Sends the head, and starts the stream if there is one. `onEnded` is called when the response needs no more care. */
function begin(req: NodeRequest, res: NodeResponse, answer: SseAnswer, onEnded = () => {}): void {
  const { status, headers, stream, body } = answer
  // A middleware for CORS may allow more than the answer does.
  if (req.method === 'OPTIONS') for (const name of res.getHeaderNames()) headers.delete(name)
  if (stream ?? body) endWithConnection(res)
  writeHead(res, status, headers)
  if (!stream) {
    res.end(body as Uint8Array)
    onEnded()
    return
  }
  discardUnreadBody(req)
  stream.start(new NodeSink(req, res, stream, onEnded))
  // The head leaves with the opening. Where that is empty, the head has to leave alone.
  if (stream.bytes > 0) return
  ;(res as ServerResponse).flushHeaders()
  stream.onReady()
}
